#!/usr/bin/env bash
# kernels.sh DIR: downloads Debian's kernel packages for `make test-kernels` without installing them,
# and extracts DIR/VERSION/vmlinuz and DIR/VERSION/*.ko for a virtual machine.
set -euo pipefail

packages=(linux-image-cloud-amd64 linux-image-6.12-cloud-amd64) # metapackages; in Debian 12 they select 6.1 and 6.12
modules=(virtio virtio_ring virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk fuse loop) # some are part of newer kernels

dir=$(realpath -m "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -q -o DPkg::Lock::Timeout=300 update
found=0
for name in "${packages[@]}"; do
  package=$(apt-cache depends "$name" 2>/dev/null | awk '$1 == "Depends:" && $2 ~ /^linux-image-/ { print $2; exit }')
  if [ -z "$package" ]; then
    echo "this Debian has no $name" >&2
    continue
  fi
  apt-get -q -o APT::Sandbox::User=root download "$package"
  dpkg-deb --extract "$package"_*.deb "$package"
  version=$(cd "$package/boot" && echo vmlinuz-*)
  version=${version#vmlinuz-}
  rm -rf "${dir:?}/$version"
  mkdir -p "$dir/$version"
  cp "$package/boot/vmlinuz-$version" "$dir/$version/vmlinuz"
  for module in "${modules[@]}"; do
    find "$package/lib/modules" -name "$module.ko*" -exec cp {} "$dir/$version/" \;
  done
  find "$dir/$version" -name '*.xz' -exec xz -d {} +
  found=$((found + 1))
done
[ "$found" -gt 0 ] || { echo "apt has none of the kernels: ${packages[*]}" >&2; exit 1; }
