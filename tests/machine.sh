#!/usr/bin/env bash
# Installs the package of .ci/dist on oak, a virtual machine with a real Debian, and types the commands of README and the
# manual there. Two more nodes, elm and ash, run in network namespaces. The machine reboots, and loses power under load.
# After `service install`, and with the package's unit, the node must be back after a reboot at which nobody logs in,
# and its status and `journalctl -p warning` must report a crashed member and a lost quorum. After `service remove`, the
# unit is gone, also after a reboot, and the data stays. Upgrading the package restarts the node. Purging it stops the
# node and leaves its data.
# Needs root, a C compiler, and Debian's e2fsprogs, iproute2, mmdebstrap, openssh-client and qemu-system-x86.
#
#   tests/machine.sh        ROUNDTABLE_BIN=... packs that program instead of building one
set -euo pipefail
# These steps may download, so they come before hosts.sh starts the script again in its namespaces.
if [ $$ != 1 ]; then
    MACHINE_IMAGE=$("$(dirname "$0")/machine/image.sh")
    MACHINE_PACKAGE=$("$(dirname "$0")/../.ci/dist" deb | grep '\.deb$')
    export MACHINE_IMAGE MACHINE_PACKAGE
fi
# shellcheck source=platforms/hosts.sh
source "$(dirname "$0")/platforms/hosts.sh"
# shellcheck source=machine/guest.sh
source "$root/tests/machine/guest.sh"
export ROUNDTABLE_TIMEOUT=60s
dpkg-deb --raw-extract "$MACHINE_PACKAGE" "$work/package"
program=$work/package/usr/bin/roundtable

say() { echo "== $* (after $SECONDS s)"; }

# `quote FILE HEADING PATTERN` prints the matching commands of a section, without their comments.
quote() {
    # shellcheck disable=SC2016 # Markdown's fences
    sed -En "/^#+ $2\$/,/^#+ /p" "$root/$1" | sed -En '/^```sh/,/^```/p' | grep -E -- "$3" | sed 's/ *#.*//' ||
        fail "$1 has no command like \`$3\` under \"$2\""
}
readme() { quote README.md 'Peers on a network' "$1"; }
install_service=$(readme 'service install --lan')
invite=$(readme 'roundtable invite')
join=$(readme 'service install --join')
install_package=$(quote src/docs/deployment.md 'The package' 'apt install')
enable_package=$(quote src/docs/deployment.md 'The package' '/etc/|systemctl')
warnings_of_service=$(quote src/docs/monitoring.md 'Under systemd' 'journalctl.* --user')
warnings_of_package=$(quote src/docs/monitoring.md 'Under systemd' 'journalctl.* -u roundtable ')

# Runs a command on oak, which must succeed.
must() { oak "$@" >>"$work/oak.log" 2>&1 || fail "$*"; }

# `says PATTERN COMMAND...` succeeds if the command does, and prints a matching line.
says() {
    local output status=0
    output=$("${@:2}") || status=$?
    [ $status = 0 ] && grep -qE -- "$1" <<<"$output" && return
    printf '%s\n' "expected \`$1\` from \`${*:2}\`, which exits with $status:" "$output" >&2
    return 1
}
never_says() {
    local output
    output=$("${@:2}")
    if grep -E -- "$1" <<<"$output"; then fail "unexpected from \`${*:2}\`"; fi
}

start() { launch "$1" on "$1" "$program" up "${@:2}"; }
# Makes elm and ash new machines.
wipe() { crash elm && crash ash && rm -rf "${work:?}"/{elm,ash}; }
is_whole() { says '^any one node may stop now' on elm "$program" members; }
codes() { sed -En 's/^ +([0-9]+-[a-z]+-[a-z]+)$/\1/p' "$work/invite.log"; }

# Elm sees the node come back, so nobody has logged in.
reboot_unattended() {
    shut_down
    eventually says '^oak[^ ]* +stopped' on elm "$program" members
    power_on
    eventually says '^oak[^ ]* +alive' on elm "$program" members
    eventually is_whole
    eventually oak true
}

# `check_reports STATUS WARNINGS` takes two commands for oak. They must follow the other nodes as those crash and return.
check_reports() {
    eventually says 'any one node may stop now' oak "$1"
    never_says 'is dead|no quorum' oak "$2 --boot"
    crash elm
    eventually says 'do not stop a node now.*192.168.1.8' oak "$1"
    eventually says '2 alive .* is dead' oak "$2 --boot"
    # The quorum now needs oak.
    on ash "$program" incr crashes >/dev/null
    crash ash
    eventually says 'no quorum' oak "$1"
    eventually says 'no quorum' oak "$2 --boot"
    start elm
    start ash
    eventually says 'any one node may stop now' oak "$1"
    never_says 'listens on|may stop now' oak "$2"
}

check_service() {
    local code host words
    say "$install_service"
    must "$install_service"
    launch invite oak "$invite"
    eventually has_said invite 'within ten minutes'
    for host in elm ash; do
        read -r code
        read -ra words <<<"${join/4-violin-harbor/$code}"
        start "$host" "${words[@]:3}"
    done < <(codes)
    eventually has_said invite 'exit code 0'
    eventually is_whole
    must roundtable put greeting hello

    say "the service is back after a reboot"
    reboot_unattended
    says '^hello$' oak roundtable get greeting --timeout 60s
    check_reports 'roundtable service status' "$warnings_of_service"

    say "systemd starts a node that has crashed"
    must systemctl --user kill --signal KILL roundtable-node
    eventually says 'status=9/KILL' oak "$warnings_of_service"
    eventually says 'the node runs in its swarm' oak roundtable service status
    eventually is_whole

    say "roundtable service remove"
    must roundtable service remove
    eventually says '^oak[^ ]* +stopped' on elm "$program" members
    says 'there is no .*roundtable-node.service' oak '! roundtable service status 2>&1'
    has_no_service
    # The data stays.
    must roundtable up --background
    eventually is_whole
    must roundtable stop
}

has_no_service() {
    never_says roundtable-node oak 'find ~ && systemctl --user list-units --all'
}

check_package() {
    local before host node='sudo -u roundtable roundtable --timeout 60s' process='systemctl show --value --property MainPID roundtable'
    say "the package's unit"
    wipe
    head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n' >"$work/secret"
    upload "$work/secret"
    for host in elm ash; do start "$host" --lan --expect 3 --secret-file "$work/secret"; done
    must "set -e; $enable_package"
    eventually is_whole
    must "$node put greeting hello"

    say "the package's unit is back after a reboot, and the removed service is not"
    reboot_unattended
    has_no_service
    says '^hello$' oak "$node get greeting"
    check_reports 'systemctl show --property StatusText roundtable' "$warnings_of_package"

    say "an upgrade restarts the node"
    sed -i 's/^Version: .*/&+1/' "$work/package/DEBIAN/control"
    dpkg-deb -Znone --build "$work/package" "$work/later.deb" >/dev/null
    upload "$work/later.deb"
    before=$(oak "$process")
    must sudo apt-get install -qq ./later.deb
    must 'systemctl is-active roundtable && systemctl is-enabled roundtable'
    [ "$(oak "$process")" != "$before" ] || fail "the old program still runs"
    eventually says '^oak[^ ]* +alive' on elm "$program" members
    eventually is_whole
    says '^hello$' oak "$node get greeting"

    say "a purge stops the node, and leaves its data"
    must sudo apt-get purge -qq roundtable
    eventually says '^oak[^ ]* +stopped' on elm "$program" members
    says '^not-found$' oak systemctl show --value --property LoadState roundtable
    must 'test ! -L /etc/systemd/system/multi-user.target.wants/roundtable.service && sudo test -s /var/lib/roundtable/node'
    must "$install_package"
}

# Writes keys until the machine is off, and notes each that is acknowledged.
write() {
    local key count=0
    until is_off; do
        key=cut/$1/$((count++))
        if on elm "$program" put "$key" "value of $key" --timeout 5s >/dev/null 2>&1; then
            printf '%s\tvalue of %s\n' "$key" "$key" >>"$work/acknowledged"
        fi
    done
}
has_acknowledged() { [ "$(wc -l <"$work/acknowledged")" -ge "$1" ]; }

# Cuts the power under load, and starts the machine again. Sets `lost` to the number of acknowledged writes that are gone.
cut_under_load() {
    local writer writers=() enough
    enough=$(($(wc -l <"$work/acknowledged") + 300 + RANDOM % 300))
    # Only the node's own syncs may save a write.
    must 'echo 0 | sudo tee /proc/sys/vm/dirty_writeback_centisecs'
    launch bench on elm "$program" bench --clients 8 --seconds "$patience"
    for writer in 1 2 3 4; do
        write "$1/$writer" &
        writers+=($!)
    done
    eventually has_acknowledged "$enough"
    if has_said bench 'exit code'; then fail "the load has ended early"; fi
    cut_power
    wait "${writers[@]}"
    crash elm

    power_on
    eventually on elm "$program" scan cut/ --count
    on elm "$program" scan cut/ | cut -f 1,3 | sort >"$work/found"
    lost=$(sort "$work/acknowledged" | comm -23 - "$work/found" | wc -l)
    echo "cut $1: $lost of $(wc -l <"$work/acknowledged") acknowledged writes are lost"
    eventually oak true
}

check_power_cuts() {
    local round lost
    say "a lone node loses power"
    wipe
    must "$install_service"
    launch invite oak roundtable invite
    eventually has_said invite 'within ten minutes'
    on elm "$program" login "$(codes)"
    says ': 1 alive' on elm "$program" members
    : >"$work/acknowledged"
    for round in 1 2 3 4 5; do
        cut_under_load "$round"
        [ "$lost" = 0 ] || fail "a power cut has lost acknowledged writes"
    done

    say "the same check fails for a node that doesn't sync"
    cc -shared -fPIC -o "$work/no_syncs.so" "$root/tests/machine/no_syncs.c"
    upload "$work/no_syncs.so"
    # The variable ends with this boot.
    must 'systemctl --user set-environment LD_PRELOAD=/home/ann/no_syncs.so && roundtable service restart && sync'
    cut_under_load unsynced
    [ "$lost" -gt 0 ] || fail "the check has missed that the node doesn't sync"
}

add_host elm 192.168.1.8/24
add_host ash 192.168.1.9/24
say "$install_package"
power_on
eventually oak true
upload "$MACHINE_PACKAGE"
must "$install_package"
check_service
check_package
check_power_cuts
cut_power
echo "== passed"
