# Makes machines out of namespaces. Each has the host's /usr, and its systemd as process 1. Their
# root is a user without rights on the host, and their network has no way out.

await() { # seconds, command…
	local end=$((SECONDS + $1))
	until "${@:2}" >/dev/null 2>&1; do
		if ((SECONDS >= end)); then return 1; fi
		sleep 0.5
	done
}

# confine runs a command in new namespaces, which own the directory $scratch and the new cgroup
# $group. All its processes end with it.
confine() {
	local root=200000 holder map
	mkdir "$group"
	chown -R "$root:$root" "$group" "$scratch"
	unshare --user sleep 60 & # keeps the namespace until the command has entered it
	holder=$!
	await 30 test ! "/proc/$holder/ns/user" -ef /proc/self/ns/user
	for map in uid_map gid_map; do echo "0 $root 65536" >"/proc/$holder/$map"; done
	(
		echo 0 >"$group/cgroup.procs"
		exec nsenter --user --target "$holder" unshare --net --mount-proc --pid --kill-child timeout 15m "$@"
	) &
	wait $!
}

make_network() {
	mount -t tmpfs run /run # for "ip netns"
	ip link add switch up type bridge
}

# install_machine writes the files of a machine into $scratch/NUMBER, and connects it to the network.
install_machine() ( # number
	name=shop-$1
	mkdir -p "$scratch/$1"/{usr,proc,sys,dev,run,tmp,empty,var/lib,var/log,etc/units}
	cd "$scratch/$1"
	chmod 1777 tmp
	ln -s usr/{bin,sbin,lib,lib64} .

	cd etc
	printf '%s\n' root:x:0:0::/:/bin/sh shop:x:900:900::/:/bin/sh >passwd
	printf '%s\n' root:x:0: shop:x:900: >group
	echo "$name" >hostname
	echo 'hosts: files' >nsswitch.conf
	tr -d - </proc/sys/kernel/random/uuid >machine-id
	cat /proc/sys/kernel/random/uuid >boot_id # the library tells machines apart by it
	# Debian and Ubuntu give a machine's own name the address 127.0.1.1.
	for i in 1 2 3; do echo "10.9.0.$i shop-$i"; done | sed "s/.* $name/127.0.1.1 $name/" >hosts

	cd units
	for unit in sysinit basic network-online shutdown; do printf '%s\n' '[Unit]' DefaultDependencies=no >"$unit.target"; done
	printf '%s\n' '[Unit]' AllowIsolate=yes Wants=systemd-journald.service >default.target
	cp /usr/lib/systemd/system/systemd-journald.socket .
	printf '%s\n' '[Unit]' DefaultDependencies=no Requires=systemd-journald.socket \
		'[Service]' Type=notify StandardOutput=null ExecStart=/lib/systemd/systemd-journald >systemd-journald.service

	ip netns add "$name"
	ip link add "port$1" master switch up type veth peer name eth0 netns "$name"
	ip -n "$name" -batch - <<-END
		link set lo up
		address add 10.9.0.$1/24 dev eth0
		link set eth0 up
		route add default dev eth0
	END
)

# become_init enters the files of a machine, and runs systemd with only that machine's units.
become_init() { # directory
	local device
	mount --bind "$1" "$1"
	cd "$1"
	mount --rbind /usr usr
	mount --bind "$scratch/bin" usr/local/bin
	mount -t proc proc proc
	mount --bind etc/boot_id proc/sys/kernel/random/boot_id
	mount -t sysfs -o ro sys sys
	mount -t cgroup2 cgroup2 sys/fs/cgroup
	mount -t tmpfs -o mode=755 dev dev
	for device in dev/{null,zero,random,urandom}; do
		touch "$device"
		mount --bind "/$device" "$device"
	done
	pivot_root . empty
	umount --lazy /empty
	exec env -i container=other SYSTEMD_UNIT_PATH=/etc/units SYSTEMD_GENERATOR_PATH=/empty /lib/systemd/systemd
}

inits=() # the process ID of each machine's systemd

boot() { # number
	mkdir "$group/$1"
	(
		echo 0 >"$group/$1/cgroup.procs"
		export -f become_init
		exec nsenter --net="/run/netns/shop-$1" unshare --mount --pid --uts --ipc --cgroup --fork bash -ec 'become_init "$0"' "$scratch/$1"
	) &
	await 60 pgrep -x -P $! systemd
	inits[$1]=$(pgrep -P $!)
	await 60 on "$1" systemctl is-active systemd-journald
}

on() { # number of a machine, command…
	nsenter --target "${inits[$1]}" --mount --net --pid --uts --ipc --cgroup --root --wd env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin "${@:2}"
}

on_all() {
	local i commands=()
	for i in "${!inits[@]}"; do
		on "$i" "$@" &
		commands+=($!)
	done
	for i in "${commands[@]}"; do wait "$i"; done
}
