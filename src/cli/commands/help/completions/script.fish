# Completes command lines of Roundtable: roundtable completions fish | source
function __roundtable_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    set -l lines ($words[1] completions fish -- $words[2..] (string unescape -- "$typed") 2>/dev/null)
    printf '%s\n' $lines[2..]
    switch "$lines[1]"
        case files
            __fish_complete_path $typed
        case commands
            __fish_complete_command
    end
end
complete --command roundtable --no-files --arguments '(__roundtable_complete)'
