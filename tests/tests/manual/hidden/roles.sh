# Gives a block of the manual only what its role has, although all roles share one host here.

# only_with FILES: continues in a directory with just these files, or `none`, and without the operator's variables.
only_with() {
    unset "${!FAIRPOSTCTL_@}"
    role=$(mktemp -d -p "$HOST")
    chmod 0755 "$role"
    [ "$1" = none ] || mv "$@" "$role"
    # An earlier page may have left a directory of the same name on the desk.
    trap 'find "$role" -mindepth 1 -maxdepth 1 -exec mv --backup=numbered -t "$HOST/desk" {} +' EXIT
    cd "$role"
}
