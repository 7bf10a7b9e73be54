#compdef roundtable
# Completes command lines of Roundtable: eval "$(roundtable completions zsh)"
_roundtable() {
    local line
    local -a lines names meanings
    lines=("${(@f)$("$words[1]" completions zsh -- "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)}")
    for line in "${(@)lines[2,-1]}"; do
        names+=("${line%%$'\t'*}")
        meanings+=("${line/$'\t'/  -- }")
    done
    (( $#names )) && compadd -l -d meanings -a names
    case $lines[1] in
        files) _files ;;
        commands) _command_names -e ;;
    esac
}
if [[ $funcstack[1] == _roundtable ]]; then _roundtable "$@"; else compdef _roundtable roundtable; fi
