# What the scripts of the lab share. They run in tests/kube, and LAB names the directory of the run.
. ../lab/common.sh

# A change of the packages gets a new directory.
programs=/var/cache/distlock-servers/kube-$(cksum <lab/install | cut -d ' ' -f 1)
PATH=$programs/conda/bin:$programs/debian/usr/bin:$programs/debian/usr/sbin:$PATH:/usr/sbin
