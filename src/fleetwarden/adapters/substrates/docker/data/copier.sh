# Check, copy or restore data folders, with GNU or BusyBox tools. Each task can be killed and run again.
#
#     sh copier.sh check|copy|restore FOLDER...
#
# The working directory has these mounts:
#     data/N   a mount of the service; each FOLDER is in one of them
#     to       the new copy, with the folders as 1, 2, …; it counts once the file `complete` exists
#     from     the copy to restore
# Variables:
#     RESTORES  1 if the check precedes a restore, 0 if it precedes a deploy
#     MAX_KB    the largest size of the data, or 0
#     REPEATS   how often a writer has disturbed this restore; each time, the data is set aside again
#     MOUNTED   the paths below `data` that running containers have mounted on their own, one on each line
# Standard output reports facts to the plane (see copier.py), and standard error the cause of a failure.

set -eu
export LC_ALL=C
ROOT=$(pwd -P)
PROBE=.fleetwarden-check
NO_SOURCE=44 UNTOUCHED=45 DIFFERS=46  # exit codes

fail() { echo "$1" >&2; exit "${2:-1}"; }
report() { printf '%s\0%s\0%s\0\n' "$1" "${2:-}" "${3:-}"; }
flush() { sync -f "$@" 2>/dev/null || sync; }
size_kb() { du -skc "$@" 2>/dev/null | tail -n 1 | cut -f 1; }
free_kb() { set -- $(stat -f -c '%a %S' "$1"); echo $(($1 * $2 / 1024)); }

# Print a line for each entry of a folder, with all that a faithful copy has in common with it.
entries() (
    cd "$1" && find . \
        -type f -exec stat -c '%n//%A %u:%g %s %Y' {} + \
        -o -type l -exec stat -c '%N//%u:%g' {} + \
        -o -exec stat -c '%n//%A %u:%g' {} + \
        || echo "./(unreadable)//$1"
)

# Print the first path that differs between two folders, or nothing.
difference() {
    { entries "$1"; entries "$2"; } | sort | uniq -u | head -n 1 | sed "s|//.*||; s|^['\"]*\.|$1|"
}

# Print the real path of a folder, which may not exist. Fail if a link leads out of its mount.
resolved() {
    mount=$(echo "$1" | head -n 1 | cut -d / -f 1-2) existing=$1
    while ! { test -e "$existing" || test -L "$existing"; }; do existing=${existing%/*}; done
    real=$(cd -P "$existing" 2>/dev/null && pwd -P) || fail "$existing is not a folder"
    case $real/ in
        "$ROOT/$mount"/*) echo "${real#"$ROOT"/}${1#"$existing"}" ;;
        *) fail "$existing is a link to another mount: name its target in rollout.snapshot" ;;
    esac
}

# Run the function $1 for the real folder $2 and for each mount point below it.
on_each_file_system() {
    $1 "$2"
    cut -d ' ' -f 5 /proc/self/mountinfo | sed 's/\\/\\0/g' | while read -r point; do
        point=$(printf '%b' "$point")
        case $point in "$ROOT/$2"/*) $1 "${point#"$ROOT"/}" ;; esac
    done
}

# Print the space that copying a folder takes beyond its own: BusyBox fills the holes of sparse files.
holes_kb() {
    if test "$TOOLS" = full || ! test -d "$1"; then echo 0; return; fi
    find "$1" -type f -size +4k -exec stat -c '%s %b %B' {} + 2>/dev/null | {
        holes=0
        while read -r bytes blocks unit; do
            test "$bytes" -le $((blocks * unit)) || holes=$((holes + bytes - blocks * unit))
        done
        echo $((holes / 1024))
    }
}

# Fail unless a file with the owners of the files in folder $2 can be copied into folder $1, as a restore does.
prove_writable() {
    test -d "$1" || fail "$1 is a file that the host has mounted there, which a restore cannot replace"
    find "$2" -xdev -exec stat -c %u:%g {} + 2>/dev/null | sort -u | head -n 20 | while read -r owner; do
        touch -t 200101010000 to/sample
        wanted="$owner $(stat -c %Y to/sample)"
        rm -f "$1/$PROBE" 2>/dev/null || true
        got=$({ chown "$owner" to/sample && cp -a -u to/sample "$1/$PROBE" && stat -c '%u:%g %Y' "$1/$PROBE"; } 2>&1) || true
        rm -f to/sample "$1/$PROBE" 2>/dev/null || true
        test "$got" = "$wanted" || fail "a restore could not write files of the owner $owner to $1, as on a share or a read-only mount"
    done
}

# Fail unless $1, a part of the folder $live, could be replaced by the same part of the folder $original.
prove_restorable() {
    source=$original${1#"$live"}
    prove_writable "$1" "$source"
    test -d "$source" || return 0
    growth=$(($(size_kb "$source") + $(holes_kb "$source") - $(size_kb "$1"))) free=$(free_kb "$1")
    test "$growth" -le "$((free + 1024))" ||
        fail "a restore needs $((growth / 1024)) MB more on the disk of $1, and $((free / 1024)) are free"
}

# Report the links that may lead out of a folder. Only the plane knows what the service has mounted there.
report_links() {
    find "$1" -type l -exec sh -c 'for link; do
        target=$(readlink "$link") || continue
        case /$target/ in //* | */../*) printf "link\0%s\0%s\0\n" "$link" "$target" ;; esac
    done' sh {} + 2>/dev/null || true
}

require_source() {
    test -e from/complete || fail "the snapshot was removed, or is incomplete" "$1"
}

# Fail if folder $1, which is number $2 of the snapshot, leads to another place than when it was copied.
require_same_place() {
    real=$(resolved "$1")
    if test -e "from/$2.place" && test "$(cat "from/$2.place")" != "${real#data/}"; then
        fail "$1 leads to another folder than when it was copied"
    fi
}

check() {
    test "$RESTORES" = 0 || require_source $NO_SOURCE
    kb=0 holes=0 number=0
    for folder; do
        number=$((number + 1)) live=$(resolved "$folder")
        if test "$RESTORES" = 0; then
            test -d "$live" || fail "$folder is not a folder"
            report folder "$live"
            report_links "$live"
        else
            require_same_place "$folder" $number
            test -d "$live" || continue
        fi
        kb=$((kb + $(size_kb "$live"))) holes=$((holes + $(holes_kb "$live")))
    done
    written=$((kb + holes)) filled=
    test "$holes" -lt 1024 || filled=" with the holes of its sparse files, which the copier's cp fills"
    test "$MAX_KB" = 0 || test "$written" -le "$MAX_KB" ||
        fail "it has $((written / 1024)) MB$filled, which is over max_mb ($((MAX_KB / 1024)))"
    # A deploy may have to set the data aside too, and then to fill its holes, perhaps on the same disk.
    needed=$(((written + (written + holes) * (1 - RESTORES)) / 1024 + 16)) free=$(($(free_kb to) / 1024))
    test $free -ge $needed || fail "it needs $needed MB for the copy and its restore$filled, and $free are free"
    number=0
    for folder; do
        number=$((number + 1)) live=$(resolved "$folder")
        if test "$RESTORES" = 0; then original=$live; else original=from/$number; fi
        test ! -d "$live" || on_each_file_system prove_restorable "$live"
    done
}

# Copy the folders to ${1}1, ${1}2, …, unless that was done. A failure leaves nothing of the copy.
copy_to() (
    prefix=$1 number=0
    shift
    test ! -e "${prefix}complete" || exit 0
    rm -rf "$prefix"*
    trap 'rm -rf "$prefix"*' EXIT
    for folder; do
        number=$((number + 1)) live=$(resolved "$folder")
        echo "${live#data/}" >"$prefix$number.place"
        if test -d "$live"; then
            cp -a "$live/." "$prefix$number"
            changed=$(difference "$live" "$prefix$number")
            test -z "$changed" || fail "$changed differs from its copy: stop the program that writes to it"
        else
            mkdir "$prefix$number"  # a release has removed it
        fi
    done
    mounted_inodes >"${prefix}mounted"
    flush to
    : >"${prefix}complete"
    flush to
    trap - EXIT
)

# Empty the real folder $1, but for the folders that the copy $2 has too, and the files that are mounted on their own.
clear_folder() (
    live=$1 source=$ROOT/$2
    set --
    while IFS= read -r path; do
        case $path in "$live"/*) ;; *) continue ;; esac
        name=.${path#"$live"}
        if test -f "$source/$name" && test ! -L "$source/$name"; then
            set -- "$@" ! '(' -type f -path "$(printf '%s\n' "$name" | sed 's/[][*?\\]/\\&/g')" ')'
        fi
    done <<END
$MOUNTED
END
    cd "$live"
    find . ! -type d "$@" -exec rm -f {} +
    # A mount point cannot be removed. The comparison reports that, once the rest is back.
    find . -depth -type d -exec sh -c 'for folder; do
        if test -L "$0/$folder" || ! test -d "$0/$folder"; then rm -rf "$folder"; fi
    done' "$source" {} + || true
    # GNU's cp does not clear these bits of what exists already, and new folders would inherit them.
    find . ! -type l '(' -perm -1000 -o -perm -2000 -o -perm -4000 ')' -exec chmod a-st {} +
)

# Overwrite the files that are left in the real folder $1 with those of the copy $2, so that their mounts stay valid.
overwrite_mounted() {
    (cd "$1" && find . -type f) | while IFS= read -r name; do
        printf '%s\n' "$MOUNTED" | grep -qxF -e "$1${name#.}" || continue  # a writer has just created it
        if test "$TOOLS" = full; then
            cp -a --no-preserve=links "$2/$name" "$1/$name"
        else
            cat "$2/$name" >"$1/$name"
            chown "$(stat -c %u:%g "$2/$name")" "$1/$name"
            chmod "$(stat -c %a "$2/$name")" "$1/$name"
            touch -r "$2/$name" "$1/$name"
        fi
    done
}

# With -u, cp leaves the mounted files alone, and also any file that a writer has created meanwhile.
fill_folder() {
    cp -a -u "$2/." "$1"
    on_each_file_system flush "$1"
}

compare_folder() {
    changed=$(difference "$1" "$2")
    test -z "$changed" || fail "$changed differs from the snapshot after the restore" $DIFFERS
}

# Each step covers all folders before the next begins, since they may overlap on the host.
replace_folders() (
    set -e
    for step in clear_folder overwrite_mounted fill_folder compare_folder; do
        number=0
        for folder; do
            number=$((number + 1)) live=$(resolved "$folder")
            mkdir -p "$live"
            $step "$live" "from/$number"
        done
    done
)

# Print the inode and the path of everything that is mounted on its own.
mounted_inodes() {
    printf '%s\n' "$MOUNTED" | while IFS= read -r path; do
        test -z "$path" || printf '%s %s\n' "$(stat -c %i "$path" 2>/dev/null || echo gone)" "$path"
    done
}

# Report the mounts that a restore cannot keep valid: the release has replaced their file or folder, or the copy lacks it.
report_cut_off() {
    mounted_inodes | while IFS= read -r line; do
        path=${line#* }
        if test "${line%% *}" = gone; then
            report cut "$path"
        elif test -e from/mounted && cut -d ' ' -f 2- from/mounted | grep -qxF -e "$path"; then
            grep -qxF -e "$line" from/mounted || report cut "$path"
        fi
    done
}

fingerprint() {
    for folder; do entries "$folder" 2>/dev/null; done | sort | md5sum
}

restore() {
    test -e to/complete || require_source $NO_SOURCE
    require_source 1
    trap 'test -e to/complete || exit $UNTOUCHED' EXIT
    number=0
    for folder; do
        number=$((number + 1))
        require_same_place "$folder" $number
    done
    aside=to/
    copy_to $aside "$@"
    if test "$REPEATS" != 0; then
        aside=to/repeat-$REPEATS.
        copy_to "$aside" "$@"
    fi
    report copied "$(size_kb to)"

    # What somebody has written since a failed attempt is in no copy yet.
    if test -s "${aside}left" && test "$(cat "${aside}left")" != "$(fingerprint "$@")"; then
        fail "the data was changed between two attempts" $DIFFERS
    fi
    rm -f "${aside}left"
    set +e
    replace_folders "$@"
    code=$?
    if test $code = 0; then report_cut_off; else fingerprint "$@" >"${aside}left" 2>/dev/null; fi
    exit $code
}

for tool in cat chmod chown cp cut du find grep head md5sum mkdir readlink rm sed sort stat sync tail touch uniq; do
    command -v $tool >/dev/null || fail "no $tool" 127
done
case $(cp --version 2>&1) in *coreutils*) TOOLS=full ;; *) TOOLS=basic ;; esac
report tools $TOOLS

task=$1
shift
case $task in
    check) check "$@" ;;
    copy) copy_to to/ "$@"; report copied "$(size_kb to)" ;;
    restore) restore "$@" ;;
esac
