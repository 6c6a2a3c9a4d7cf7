# watches keys
next=$(($(revision) + 1))
etcdctl put watch/1 a
etcdctl put watch/1 b
etcdctl put watch/2 c
etcdctl del watch/1
etcdctl del watch/1
etcdctl put watched no
printf '\nput watch/3 d\nput watch/4 e\ndel watch/2\n\n\n' | etcdctl txn
etcdctl put watch/end end
until_line '^end$' etcdctl watch --rev=$next watch/ --prefix
until_line '^end$' etcdctl watch --rev=$next watch/ --prefix --prev-kv
until_line '^end$' etcdctl watch --rev=$next watch/2 watch/f
until_line '^end$' etcdctl watch --rev=$next watch/end
until_line ZW5k etcdctl watch --rev=$next watch/ --prefix -w json --prev-kv | grep -o '"[a-z_]*kv":{[^}]*}'
until_line '"end"' etcdctl watch --rev=$next watch/ --prefix -w fields | sed '/ClusterID/,/RaftTerm/d; /"end"/q'
until_line '"watch/end" "end"' etcdctl watch --rev=$next watch/ --prefix -- sh -c 'echo "$ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"'
ETCDCTL_WATCH_KEY=watch/2 ETCDCTL_WATCH_RANGE_END=watch/3 until_line '^$' etcdctl watch --rev=$next
# The watch has no first revision, so it may begin after some of the puts.
command timeout 30 etcdctl watch watch/live >live 2>errors & watch=$!
until grep -qs now live; do etcdctl put watch/live now; done >puts
kill $watch
head -n 3 live
(echo "watch watch/1 --rev=$next"; until_printed many '^$'; echo "watch --rev=$next --prev-kv watch/2"; until_printed many '^c$'; echo progress; until_printed many progress; echo watch; echo nonsense) | etcdctl watch --interactive >many
uniq many
etcdctl del watch --prefix
