#!/usr/bin/env bash
# Installs the package of .ci/dist into a clean Debian, runs three nodes from it, upgrades it and removes it. The data
# must stay. No systemd runs there, so the nodes are started by hand. Needs root, mmdebstrap and iproute2.
#
#   tests/package.sh        ROUNDTABLE_BIN=... packs that program instead of building one
set -euo pipefail
package=$("$(dirname "$0")/../.ci/dist" deb | grep '\.deb$')
root=$(mktemp -d /var/tmp/roundtable-package.XXXXXX)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"

mmdebstrap --quiet --variant=essential --include=passwd bookworm "$root"
cp "$package" "$root/first.deb"
# The same with a higher version.
dpkg-deb --raw-extract "$package" "$root/later"
sed -i 's/^Version: .*/&+1/' "$root/later/DEBIAN/control"
dpkg-deb -Znone --build "$root/later" "$root/later.deb" >/dev/null

cat >"$root/test" <<'END'
set -euo pipefail
export HOME=/var/lib/roundtable ROUNDTABLE_RUNTIME_DIR=/var/lib/roundtable/run ROUNDTABLE_TIMEOUT=60s
as_service=(setpriv --reuid roundtable --regid roundtable --clear-groups)
start() {
    for i in 1 2 3; do "${as_service[@]}" roundtable up --data-dir "$HOME/$i" >/dev/null & done
    until "${as_service[@]}" roundtable members --format json 2>/dev/null | grep -q '"alive":3'; do sleep 0.5; done
}
stop() { kill $(jobs -p) && wait; }
has_key() { [ "$("${as_service[@]}" roundtable get greeting)" = hello ]; }

dpkg --install /first.deb
ls /usr/share/doc/roundtable/{copyright,THIRD-PARTY-NOTICES} /usr/lib/systemd/system/roundtable.service /usr/share/man/man1/roundtable-up.1.gz \
    /usr/share/bash-completion/completions/roundtable
install -d -o roundtable -m 700 "$HOME"
start
"${as_service[@]}" roundtable put greeting hello
dpkg --install /later.deb
stop && start && has_key && stop || exit 1
dpkg --purge roundtable
[ ! -e /usr/bin/roundtable ]
dpkg --install /later.deb
start && has_key && stop || exit 1

# A systemctl that only notes its calls: an upgrade restarts the service, unless policy-rc.d forbids it.
mkdir -p /run/systemd/system
printf '#!/bin/sh\necho "$*" >>/calls\n' >/usr/bin/systemctl
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/bin/systemctl /usr/sbin/policy-rc.d
dpkg --install /later.deb
if grep restart /calls; then exit 1; fi
rm /usr/sbin/policy-rc.d
dpkg --install /later.deb
grep try-restart /calls
END
# shellcheck disable=SC2016 # for the inner shell
timeout 600 unshare --net --pid --kill-child --mount-proc="$root/proc" \
    sh -c 'ip link set lo up && exec chroot "$0" bash /test' "$root"
echo "== passed"
