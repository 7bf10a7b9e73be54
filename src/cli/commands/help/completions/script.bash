# Completes command lines of Roundtable: eval "$(roundtable completions bash)"
_roundtable() {
    local others word
    COMPREPLY=()
    {
        IFS= read -r others
        while IFS= read -r word; do COMPREPLY+=("$word"); done
        case $others in
            files) compopt -o default ;;
            commands) while IFS= read -r word; do COMPREPLY+=("$word"); done < <(compgen -c -- "$2") ;;
        esac
    } < <("$1" completions bash -- "${COMP_LINE:0:COMP_POINT}" "$COMP_WORDBREAKS") 2>/dev/null
}
complete -F _roundtable roundtable
