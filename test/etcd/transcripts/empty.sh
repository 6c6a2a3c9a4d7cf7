# begins with an empty store, so this runs first
etcdctl get empty -w fields
etcdctl get empty --rev=1
etcdctl compaction 1
etcdctl put empty a
etcdctl get empty --rev=1
etcdctl get "" --from-key --rev=1 --count-only -w fields
until_line '^a$' etcdctl watch empty --rev=1
until_line '^a$' etcdctl watch empty --rev=2
etcdctl del empty
