# Builds a guest's kernel, initramfs and disk in the directory $1, which has the files init and script.
# $2 has the kernel's package, and $3 the root file system. The other arguments are copied into /root.
PATH=$PATH:/usr/sbin:/sbin
cd "$1"
kernel=$2 root=$3
shift 3

cp "$kernel"/boot/vmlinuz-* kernel
modules=$(find "$kernel" -maxdepth 4 -path '*/lib/modules/*' -type d -name '[0-9]*')
version=${modules##*/}

# These are hard links into the downloads, so no file of them may be written.
cp -al "$root" root
mkdir -p root/lib/modules root/root root/proc root/sys root/dev root/run root/tmp
cp -al "$modules" root/lib/modules/
depmod --basedir root "$version"
rm -f root/etc/hosts
echo '127.0.0.1 localhost guest' > root/etc/hosts
chmod +x init
cp init script root/
for file; do cp -RH --remove-destination "$file" root/root/; done
mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,assume_storage_prezeroed=1 -d root disk 8G > /dev/null

mkdir initial
cp init root/bin/busybox initial/
modprobe --dirname root --set-version "$version" --show-depends --all virtio_pci virtio_blk crc32c_generic ext4 |
    while read -r action module _; do
        if [ "$action" = insmod ] && [ ! -e "initial/${module##*/}" ]; then
            cp "$module" initial/
            echo "/${module##*/}" >> initial/modules
        fi
    done
(cd initial && find . | cpio --quiet --create --format=newc --owner=0:0) > initramfs
