# What the scripts of the lab share. They run in tests/containers, and LAB names the directory of
# the run.
. ../lab/common.sh

# A change of the packages gets a new directory.
programs=/var/cache/distlock-servers/containers-$(cksum <lab/install | cut -d ' ' -f 1)
PATH=$programs/bin:$programs/conda/bin:$programs/debian/usr/bin:$programs/debian/usr/sbin:$PATH:/usr/sbin

# start_docker starts an engine, and points DOCKER_HOST at it.
start_docker() {
	local dir=$LAB/$(hostname) libraries=$programs/debian/usr/lib/$(uname -m)-linux-gnu
	export DOCKER_HOST=unix://$dir/docker.sock
	mkdir -p "$dir"
	echo '{}' >"$dir/daemon.json" # instead of the machine's
	# The libraries are for iptables.
	LD_LIBRARY_PATH=$libraries XTABLES_LIBDIR=$libraries/xtables DOCKER_BUILDKIT_RUNC_COMMAND=$PWD/lab/build-runc \
		dockerd --config-file "$dir/daemon.json" --data-root "$dir/docker" --host "$DOCKER_HOST" \
		>>"$LAB/logs/$(hostname)-dockerd.log" 2>&1 &
	retry 120 docker version
}
