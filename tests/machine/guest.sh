# shellcheck shell=bash
# A virtual machine on the LAN of platforms/hosts.sh. Its disk is a copy of that in MACHINE_IMAGE, from image.sh.
image=${MACHINE_IMAGE:?}
# Without hardware support, a boot takes minutes on a busy processor.
patience=400

cp --sparse=always "$image/disk" "${work:?}/disk"
ip tuntap add oak mode tap
ip link set oak master lan up
ip address add 192.168.1.1/24 dev lan

# Runs a line of shell as ann, in a login of its own.
oak() {
    timeout --foreground "$patience" ssh -F none -i "$image/key" -o BatchMode=yes -o StrictHostKeyChecking=no \
        -o UserKnownHostsFile=/dev/null -o LogLevel=error ann@192.168.1.7 "$@"
}

# Copies a file to ann's home.
upload() { oak "cat >${1##*/}" <"$1"; }

# Returns at once, and logs nobody in. The emulator ends when the machine reboots.
power_on() {
    qemu-system-x86_64 -accel tcg -cpu Westmere -smp 2 -m 2048 -nodefaults -display none -no-reboot \
        -serial "file:$work/console.log" -kernel "$image/vmlinuz" -initrd "$image/initrd.img" \
        -append 'root=/dev/vda ro console=ttyS0 quiet' -drive "file=$work/disk,format=raw,if=virtio" \
        -netdev tap,id=lan,ifname=oak,script=no,downscript=no -device virtio-net-pci,netdev=lan,romfile= &
    emulator=$!
}

is_off() { [ ! -e "/proc/$emulator" ]; }

shut_down() {
    # The end of the login may overtake its answer.
    oak sudo systemctl reboot || [ $? = 255 ]
    eventually is_off
    wait "$emulator"
}

# The machine loses its page cache. What has reached its disk stays, even without a flush.
cut_power() {
    kill -KILL "$emulator"
    wait "$emulator" 2>/dev/null || [ $? = 137 ]
}
