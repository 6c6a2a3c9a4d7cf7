# uses the JSON gateway
post kv/put '{"key":"anNvbi8x","value":"YQ=="}'
post kv/put '{"key":"anNvbi8x","value":"Yg==","prev_kv":true}'
post kv/put '{"key":"anNvbi8y","prevKv":true}'
post kv/range '{"key":"anNvbi8x"}'
post kv/range '{"key":"anNvbi8=","range_end":"anNvbjA=","limit":"1","sort_order":"DESCEND","sort_target":"MOD"}'
post kv/range '{"key":"anNvbi8=","range_end":"anNvbjA=","count_only":true}'
post kv/range '{"key":"anNvbi8z"}'
post kv/range '{}'
post kv/range ''
post kv/range '{"key":"*"}' | grep -o '"code".*'
post kv/range '{"key":1}' | grep -o '"code".*'
post kv/range '{"unknown":"anNvbi8x"}'
post kv/range '{"key"' | grep -o '"code".*'
post kv/range '[]' | grep -o '"code".*'
post kv/range '{"key":"anNvbi8x","revision":"999999999999"}' | grep -o '"code":.*'
post kv/txn '{"compare":[{"target":"VERSION","key":"anNvbi8x","version":"2"}],"success":[{"request_put":{"key":"anNvbi8x","value":"Yw=="}},{"requestRange":{"key":"anNvbi8x"}}]}'
post kv/txn '{"compare":[{"target":"VALUE","result":"GREATER","key":"anNvbi8x","value":"eg=="}],"failure":[{"request_delete_range":{"key":"anNvbi8x","prev_kv":true}}]}'
post kv/deleterange '{"key":"anNvbi8=","range_end":"anNvbjA="}'
post lease/grant '{"TTL":"300","ID":"7587"}'
post lease/grant '{"TTL":300,"ID":7587}'
post kv/put '{"key":"anNvbi8x","value":"YQ==","lease":"7587"}'
post lease/timetolive '{"ID":"7587","keys":true}'
post lease/keepalive '{"ID":"7587"}'
post lease/leases '{}' | grep -o '"ID":"7587"'
post lease/revoke '{"ID":"7587"}'
post lease/revoke '{"ID":"7587"}'
next=$(($(revision) + 1))
post kv/put '{"key":"anNvbi8x","value":"YQ=="}'
post kv/deleterange '{"key":"anNvbi8x"}'
until_line DELETE curl -sN "http://${ETCDCTL_ENDPOINTS%%,*}/v3/watch" -d '{"create_request":{"key":"anNvbi8x","start_revision":"'$next'"}}' | grep -o '"created":true\|"type":"DELETE"\|"kv":{[^}]*}'
post lock/lock '{"name":"am9i"}' | cut -d, -f1
post cluster/member/list '{}' | grep -o '"name":"n[0-9]"' | sort
post maintenance/status '{}' | grep -o '"version":"3[^,]*'
post maintenance/alarm '{"action":"GET","alarm":"NONE"}' | tail -c 4
post auth/user/list '{}'
post auth/role/list '{}'
post kv/range '{"key":"anNvbi8x","keys_only":true,"keysOnly":true}'
post auth/authenticate '{"name":"ada","password":"secret"}'
post unknown '{}' | tail -c 4
curl -s -o /dev/null -w '%{http_code}\n' "http://${ETCDCTL_ENDPOINTS%%,*}/v3/kv/range"
curl -s -w ' %{http_code}\n' "http://${ETCDCTL_ENDPOINTS%%,*}/health"
curl -s -w ' %{http_code}\n' "http://${ETCDCTL_ENDPOINTS%%,*}/version"
curl -s -o /dev/null -w '%{http_code}\n' "http://${ETCDCTL_ENDPOINTS%%,*}/unknown"
curl -s -o /dev/null -w '%{http_code}\n' "http://${ETCDCTL_ENDPOINTS%%,*}/metrics"
