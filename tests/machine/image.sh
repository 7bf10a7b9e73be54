#!/usr/bin/env bash
# Builds the system of the virtual machine once, and prints its directory: `disk`, `vmlinuz`, `initrd.img` and ssh's `key`.
# It is a small Debian named oak, at 192.168.1.7. Its ordinary user ann may use sudo.
set -euo pipefail
cache=${CARGO_TARGET_DIR:-$(realpath "$(dirname "$0")/../..")/target}/machine
image=$cache/$(sha256sum <"$0" | cut -c 1-16)
[ ! -d "$image" ] || { echo "$image" && exit; }

rm -rf --one-file-system "$cache"
new=$cache/new root=$cache/new/root
mkdir -p "$new"
packages=(dbus-user-session e2fsprogs iproute2 libpam-systemd linux-image-cloud-amd64 openssh-server polkitd sudo systemd-sysv udev)
mmdebstrap --quiet --variant=apt --include="${packages[*]}" bookworm "$root" >&2

echo oak >"$root/etc/hostname"
echo '127.0.0.1 localhost oak' >"$root/etc/hosts"
: >"$root/etc/resolv.conf"
echo '/dev/vda / ext4 defaults 0 1' >"$root/etc/fstab"
printf '[Match]\nType=ether\n[Network]\nAddress=192.168.1.7/24\n' >"$root/etc/systemd/network/lan.network"
systemctl --quiet --root "$root" enable systemd-networkd

chroot "$root" useradd --create-home --shell /bin/bash ann
echo 'ann ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/ann"
ssh-keygen -q -t ed25519 -N '' -C ann -f "$new/key"
install -D -m 644 "$new/key.pub" "$root/home/ann/.ssh/authorized_keys"

cp "$root"/{vmlinuz,initrd.img} "$new"
mke2fs -q -t ext4 -d "$root" "$new/disk" 4G >&2
rm -rf --one-file-system "$root"
mv "$new" "$image"
echo "$image"
