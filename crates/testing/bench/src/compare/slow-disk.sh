#!/bin/sh
# slow-disk DIRECTORY BYTES BYTES_PER_SECOND REQUESTS_PER_SECOND ext4|xfs [PROGRAM]: mounts a new file system on a loop device with those limits for reads and for writes.
# With the PROGRAM thalweg-bench, the device is its model of a volume (model_volume.rs). Otherwise a control group limits it.
# Prints "ready", or why not. Removes everything when its input closes. No other device is limited.
set -u
directory=$1 image=$1.img bytes=$2 rate=$3 requests=$4 kind=$5 model=${6:-}
device='' number='' is_mounted=''
v1=/sys/fs/cgroup/blkio
v2=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)

# limit V1_RATE V2_RATE V1_REQUESTS V2_REQUESTS
limit() {
    if [ -d "$v1" ]; then
        # Version 1 charges write-back to the root group, and a group's rule does not reach its children.
        for group in "$v1" "$v1$(sed -n 's/^[0-9]*:blkio://p' /proc/self/cgroup)"; do
            for way in read write; do
                echo "$number $1" >"$group/blkio.throttle.${way}_bps_device" || return
                echo "$number $3" >"$group/blkio.throttle.${way}_iops_device" || return
            done
        done
    else
        [ -e "$v2/io.max" ] && echo "$number rbps=$2 wbps=$2 riops=$4 wiops=$4" >"$v2/io.max"
    fi
}

set_cache() { echo "$1" >"/sys/block/${device#/dev/}/queue/write_cache"; }

remove() {
    # The setting would outlast the device, and its next user may need flushes.
    [ -z "$model" ] || [ -z "$device" ] || set_cache 'write back'
    [ -z "$number" ] || limit 0 max 0 max
    # Lazily, because servers may still be ending. The kernel frees the device after its last user.
    [ -z "$is_mounted" ] || umount --lazy "$directory"
    [ -z "$device" ] || losetup --detach "$device"
    [ -z "$model" ] || umount --lazy "$image"
    rm -f "$image"
    rmdir "$directory"
}

fail() {
    echo "$1"
    exit 1
}

[ "$(id -u)" = 0 ] || fail "it needs root"
mkdir -p "$directory" || fail "cannot make $directory"
! mountpoint -q "$directory" || fail "$directory is in use"
trap remove EXIT
trap exit HUP INT TERM PIPE
if [ -n "$model" ]; then
    touch "$image"
    {
        mount --internal-only --types fuse --options fd=3,rootmode=100000,user_id=0,group_id=0,allow_other volume "$image" || fail "cannot mount with FUSE"
        "$model" model-volume "$bytes" "$rate" "$requests" <&3 >&2 &
    } 3<>/dev/fuse || fail "it needs FUSE"
else
    fallocate --length "$bytes" "$image" || fail "no room for $image"
fi
device=$(losetup --find --show --direct-io=on ${model:+--sector-size=4096} "$image") || fail "no loop device"
# A cloud volume has no cache to flush.
[ -z "$model" ] || set_cache 'write through' || fail "cannot switch off the cache of $device"
# Nothing is left to initialise in the background, where it would use up the limit.
case $kind in
    ext4) mkfs.ext4 -q -b 4096 -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 "$device" ;;
    xfs) mkfs.xfs -q -K "$device" ;;
esac >&2 || fail "cannot make a file system with mkfs.$kind"
mount "$device" "$directory" || fail "cannot mount $device"
is_mounted=yes
if [ -z "$model" ]; then
    number=$(cat "/sys/block/${device#/dev/}/dev") || fail "$device has no number"
    limit "$rate" "$rate" "$requests" "$requests" || fail "no control group can limit $device"
fi
echo ready
read -r _
