# shellcheck shell=bash
# container.sh ROOT PROPAGATION VOLUME TIERFS COMMAND...: the first process of new namespaces for mounts and processes. It does with mounts what runc does for Docker,
# containerd and CRI-O, and then runs a command that sees the host's directory VOLUME at /volume, $STORE at /store, and nothing else of the host but its programs.
# PROPAGATION is that of the volume: rprivate ("None" in Kubernetes), rslave ("HostToContainer") or rshared ("Bidirectional").
set -eu
root=$1 propagation=$2 volume=$3 tierfs=$4
shift 4

case $propagation in # the volume can only be shared if everything is until it is bound
  rshared) mount --make-rshared / ;;
  *) mount --make-rslave / ;;
esac
mkdir -p "$root"
mount --make-private "$(findmnt -n -o TARGET --target "$root")"
mount -t tmpfs -o mode=755 tmpfs "$root"
mount --make-private "$root"
mkdir "$root"/{proc,sys,dev,run,tmp,etc,usr,volume,store,old}
for dir in bin sbin lib lib64; do ln -s "usr/$dir" "$root/$dir"; done
mount --bind /usr "$root/usr"
mount --rbind /sys "$root/sys"
touch "$root"/{tierfs,dev/null,dev/fuse}
mount --bind /dev/null "$root/dev/null"
mount --bind /dev/fuse "$root/dev/fuse"
mount --bind "$tierfs" "$root/tierfs"
mount --bind "$STORE" "$root/store"
mount --rbind "$volume" "$root/volume"
mount "--make-$propagation" "$root/volume"
cd "$root"
pivot_root . old
mount -t proc proc /proc
mount --make-rslave /old
umount -l /old
cd /
exec env -i PATH=/usr/sbin:/usr/bin "$@"
