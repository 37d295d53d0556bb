#!/busybox sh
# The first process of a guest. It mounts the disk, starts again there, runs /script, and prints the exit code.
set -e
if [ "$1" != on-disk ]; then
    /busybox mkdir -p /dev /disk
    /busybox mount -t devtmpfs dev /dev
    for module in $(/busybox cat /modules); do
        case $module in *.xz) /busybox unxz "$module" ;; esac
        /busybox insmod "${module%.xz}"
    done
    /busybox mount -t ext4 /dev/vda /disk
    /busybox mount --move /dev /disk/dev
    exec /busybox switch_root /disk /bin/busybox sh /init on-disk
fi

# Debian's programs take precedence over those of BusyBox.
export HOME=/root PATH=/root:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/busybox
/bin/busybox mkdir -p /busybox /sbin /dev/pts /dev/shm
/bin/busybox --install -s /busybox
[ -e /bin/sh ] || ln -s busybox /bin/sh
[ -e /sbin/modprobe ] || ln -s /bin/busybox /sbin/modprobe
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t devpts devpts /dev/pts
mount -t tmpfs shm /dev/shm
mount -t tmpfs run /run
ln -s /proc/self/fd /dev/fd
chmod 1777 /tmp
hostname guest
ip link set lo up
ulimit -n 524288
# From here on, the console gets the kernel's warnings too.
dmesg -n 5

cd /root
code=0
/bin/sh -e /script < /dev/null || code=$?
echo "guest: exit code $code"
# This waits until the console has sent that line.
stty -echo
poweroff -f -n
