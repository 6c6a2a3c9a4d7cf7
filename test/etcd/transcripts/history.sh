# compacts the history
etcdctl put history 1
first=$(revision)
etcdctl put history 2
second=$(revision)
etcdctl put history 3
etcdctl get history --rev=$first
etcdctl compaction $second
etcdctl get history --rev=$first
etcdctl get history --rev=$second
etcdctl get history
etcdctl compaction $second
etcdctl compaction $first
etcdctl compaction 999999999999999999
etcdctl compaction --physical $(revision)
etcdctl compaction $(revision) -w json
etcdctl compaction -- -1
etcdctl watch history --rev=$first
etcdctl del history
