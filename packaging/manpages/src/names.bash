_quorate_with_names() {
    _quorate "$@"
    [[ $2 == -* ]] && return 0

    local word
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        case $word in
            COMMANDS)
                mapfile -t -O "${#COMPREPLY[@]}" COMPREPLY < <(compgen -W "$(NAMES)" -- "$2")
                return 0
                ;;
        esac
    done
}
complete -F _quorate_with_names -o bashdefault -o default quorate
