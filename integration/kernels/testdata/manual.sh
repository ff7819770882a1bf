# shellcheck shell=bash
# manual.sh runs the commands of the tutorial and the README. The last line of its output says
# "passed".
# shellcheck source=integration/kernels/testdata/machine.sh
. /trial/machine.sh

# The README's broker gets the log directory that the tutorial has produced.
bash -e -c 'rm() { cp -a /var/tmp/trial/kafka/. /var/lib/kafka && command rm "$@"; }; . /trial/tutorial.sh'
find /var/lib/kafka -name '.tierfs*' -delete

start_store
bash -e /trial/readme.sh
tierfs evict --all
[ -n "$(find /trial/s3/my-bucket/kafka -name '*.log')" ]
systemctl stop kafka tierfs@var-lib-kafka
echo passed
