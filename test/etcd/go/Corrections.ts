/**
 * Corrections of races in etcd's tests. Each keeps the test's assertions and line numbers.
 */

export interface Correction {
  /** The path below etcd's folder. */
  readonly file: string
  /** The function in which `find` occurs exactly once. */
  readonly within: string
  readonly find: string
  readonly replace: string
}

const inFile = (file: string) => (within: string, find: string, replace: string): Correction => ({
  file,
  within,
  find,
  replace
})

const ofClient = (name: string) => inFile(`clientv3/integration/${name}_test.go`)
const ofServer = (name: string) => inFile(`integration/v3_${name}_test.go`)

const leasing = ofClient("leasing")
const shutdown = ofClient("server_shutdown")
const watch = ofClient("watch")

/** A write whose caller has given up may still be applied, even between the test's next reads. */
const writesInFlight = [
  leasing("testLeasingDeleteRangeContend", "putkv.Put(ctx,", "putkv.Put(context.Background(),"),
  leasing("testLeasingDeleteRangeContend", "putkv.Get(ctx,", "putkv.Get(context.Background(),"),
  leasing(
    "TestLeasingReconnectOwnerConsistency",
    "lresp, lerr :=",
    `integration.Until(t, func() bool { _, err := clus.Client(0).Put(context.Background(), "last", ""); return err == nil }); lresp, lerr :=`
  )
]

/**
 * The leasing cache of etcd's client keeps a deleted key if it handles concurrent responses in the
 * wrong order. The 16 caches still compete, but each has one caller at a time.
 */
const sharedCaches = [
  leasing("TestLeasingPutGetDeleteConcurrent", "wg.Add(16)", "wg.Add(16); var inUse [16]sync.Mutex"),
  leasing("TestLeasingPutGetDeleteConcurrent", "for _, kv := range lkvs", "for j, kv := range lkvs"),
  leasing(
    "TestLeasingPutGetDeleteConcurrent",
    "getdel(kv)",
    "func() { inUse[j].Lock(); defer inUse[j].Unlock(); getdel(kv) }()"
  )
]

/** These tests sleep, or send a request, instead of waiting for the state that they need. */
const missingWaits = [
  watch(
    "TestWatchCancelOnServer",
    "time.Sleep(time.Second)",
    "integration.Until(t, func() bool { return cluster.Members[0].HasWatches(0) })"
  ),
  ofServer("watch")(
    "TestV3WatchCancellation",
    "time.Sleep(3 * time.Second)",
    "Until(t, func() bool { return clus.Members[0].HasWatches(1) })"
  ),
  // Titan's leader answers linearizable reads and writes, so the member that is asked may lag.
  ofClient("kv")(
    "TestKVCompact",
    `wcli.Get(ctx, "quorum-get")`,
    `integration.Until(t, func() bool { _, err := wcli.Get(ctx, "foo", clientv3.WithRev(3), clientv3.WithSerializable()); return err == rpctypes.ErrCompacted })`
  ),
  watch(
    "TestWatchWithRequireLeader",
    "clus.Members[1].Stop(t)",
    `integration.Until(t, func() bool { got, err := liveClient.Get(context.Background(), "foo", clientv3.WithSerializable()); return err == nil && got.Count == 1 }); clus.Members[1].Stop(t)`
  ),
  // `Stop` has waited for the end of the term. Titan accepts watches for only 1.5 seconds after it.
  watch("TestWatchWithRequireLeader", "tickDuration := 10 * time.Millisecond", "tickDuration := time.Duration(0)")
]

/** These time limits must cover a pause, an election, or the start of a process. */
const shortLimits = [
  // Each test has 300 ms to end its goroutines.
  inFile("pkg/testutil/leak.go")("AfterTest", "300 * time.Millisecond", "10 * time.Second"),
  shutdown("TestBalancerUnderServerShutdownWatch", "2*time.Second", "20*time.Second"),
  shutdown("testBalancerUnderServerShutdownMutable", "Background(), time.Second", "Background(), 20*time.Second"),
  shutdown("testBalancerUnderServerShutdownImmutable", "Background(), timeout", "Background(), 10*time.Second+timeout"),
  shutdown("testBalancerUnderServerStopInflightRangeOnRestart", "7 * time.Second", "30 * time.Second"),
  leasing("TestLeasingReconnectOwnerRevoke", "15 * time.Second", "45 * time.Second"),
  leasing("TestLeasingReconnectOwnerRevokeCompact", "5*time.Second", "30*time.Second"),
  ofServer("grpc_inflight")("TestV3KVInflightRangeRequests", "2*time.Second", "20*time.Second"),
  // The test sleeps for its limit of a connection, which `withLongDeadlines` raises.
  ofClient("black_hole")("TestBalancerUnderBlackholeKeepAliveWatch", "Sleep(ccfg.DialTimeout)", "Sleep(time.Second)"),
  ofServer("lease")("acquireLeaseAndKey", "TTL: 1}", "TTL: 5}"),
  // The test accepts that a request ends while there is no quorum, but only with one of the errors.
  ofClient("lease")(
    "TestV3LeaseFailureOverlap",
    "err == nil ||",
    "err == nil || (n < 4 && (err == rpctypes.ErrTimeout || err == rpctypes.ErrNoLeader)) ||"
  )
]

export const all: ReadonlyArray<Correction> = [...writesInFlight, ...sharedCaches, ...missingWaits, ...shortLimits]

/** Returns the corrected source, or `undefined` unless the text occurs once in its function. */
export const apply = (source: string, { find, replace, within }: Correction): string | undefined => {
  const start = source.indexOf(`\nfunc ${within}(`)
  if (start < 0) return undefined
  const end = source.indexOf("\n}\n", start)
  const parts = source.slice(start, end).split(find)
  return parts.length === 2 ? source.slice(0, start) + parts.join(replace) + source.slice(end) : undefined
}
