/** The tests of etcd that don't run against Titan, with the reasons. */
export interface Exception {
  readonly reason: string
  readonly tests: ReadonlyArray<string>
}

/**
 * These tests need more than servers that are already running. They don't run against running
 * servers of etcd either.
 */
export const needOtherServers: ReadonlyArray<Exception> = [
  {
    reason: "cuts the connections between members",
    tests: [
      "TestBalancerUnderNetworkPartitionDelete",
      "TestBalancerUnderNetworkPartitionLinearizableGetLeaderElection",
      "TestBalancerUnderNetworkPartitionLinearizableGetWithLongTimeout",
      "TestBalancerUnderNetworkPartitionLinearizableGetWithShortTimeout",
      "TestBalancerUnderNetworkPartitionPut",
      "TestBalancerUnderNetworkPartitionSerializableGet",
      "TestBalancerUnderNetworkPartitionTxn",
      "TestBalancerUnderNetworkPartitionWatchFollower",
      "TestBalancerUnderNetworkPartitionWatchLeader",
      "TestDropReadUnderNetworkPartition",
      "TestEndpointSwitchResolvesViolation",
      "TestSwitchSetEndpoints",
      "TestV3LeaseFailover",
      "TestV3WatchRestoreSnapshotUnsync"
    ]
  },
  {
    reason: "adds a member and starts it",
    tests: [
      "TestBalancerSupportLearner",
      "TestKVForLearner",
      "TestMemberPromote",
      "TestMoveLeaderToLearnerError",
      "TestTransferLeadershipWithLearner",
      "TestV3CorruptAlarmWithLeaseCorrupted"
    ]
  },
  { reason: "needs five members", tests: ["TestUnresolvableOrderViolation"] },
  {
    reason: "reads from a member that has restarted without a quorum, which etcd's program does not answer either",
    tests: ["TestDetectKvOrderViolation", "TestDetectTxnOrderViolation"]
  },
  {
    reason: "starts servers with its own certificates",
    tests: [
      "TestDialTLSExpired",
      "TestDialTLSNoConfig",
      "TestTLSClientCipherSuitesMismatch",
      "TestTLSClientCipherSuitesValid",
      "TestTLSGRPCAcceptSecureAll",
      "TestTLSGRPCRejectInsecureClient",
      "TestTLSReloadAtomicReplace",
      "TestTLSReloadCopy",
      "TestTLSReloadCopyIPOnly"
    ]
  },
  {
    reason: "starts servers with other limits",
    tests: [
      "TestKVLargeRequests",
      "TestKVPutError",
      "TestV3LargeRequests",
      "TestV3StorageQuotaAPI",
      "TestV3StorageQuotaApply",
      "TestWatchFragmentDisable",
      "TestWatchFragmentDisableWithGRPCLimit",
      "TestWatchFragmentEnable",
      "TestWatchFragmentEnableWithGRPCLimit"
    ]
  },
  {
    reason: "starts servers with shorter intervals",
    tests: [
      "TestConfigurableWatchProgressNotifyInterval",
      "TestV3AuthWatchAndTokenExpire",
      "TestV3LeaseCheckpoint",
      "TestWatchWithProgressNotify",
      "TestWatchWithProgressNotifyNoEvent"
    ]
  },
  {
    reason: "watches a revision that doesn't exist yet, by its number in a new cluster",
    tests: ["TestV3WatchFutureRevision"]
  },
  {
    reason: "needs servers that restart within a second or two, which depends on the machine",
    tests: ["TestLeaseRenewLostQuorum", "TestV3LeasePrmote"]
  },
  { reason: "starts servers with JSON web tokens", tests: ["TestV3AuthWithLeaseRevokeWithRootJWT"] },
  {
    reason: "reads or changes the files of a server",
    tests: ["TestMaintenanceSnapshotErrorInflight", "TestV3CorruptAlarm"]
  },
  {
    reason: "is skipped by etcd",
    tests: ["TestLeaseKeepAliveHandleFailure", "TestTxnReadRetry", "TestV3AuthOldRevConcurrent"]
  }
]

/** These tests pass with etcd. */
export const differ: ReadonlyArray<Exception> = [
  {
    reason: "creates users and roles, which Titan's tokens file defines",
    tests: [
      "TestGetTokenWithoutAuth",
      "ExampleAuth",
      "TestRoleError",
      "TestUserError",
      "TestUserErrorAuth",
      "TestV3AuthEmptyUserGet",
      "TestV3AuthNonAuthorizedRPCs",
      "TestV3AuthRestartMember",
      "TestV3AuthRevision",
      "TestV3AuthTokenWithDisable",
      "TestV3AuthWatchErrorAndWatchId0",
      "TestV3AuthWithLeaseAttach",
      "TestV3AuthWithLeaseRevoke",
      "TestV3AuthWithLeaseRevokeWithRoot"
    ]
  },
  {
    reason: "adds a member before its server runs, but a server joins a cluster of Titan by itself",
    tests: ["TestMemberAdd", "TestMemberAddForLearner", "TestMaxLearnerInCluster"]
  },
  {
    reason: "changes the URLs of a member, but a server of Titan announces its own",
    tests: ["TestMemberUpdate"]
  },
  {
    reason: "cuts a connection between the confirmation of a watch and its earlier changes, which Titan sends at once",
    tests: ["TestWatchResumeInitRev"]
  },
  { reason: "grants a lease with a negative id", tests: ["TestV3LeaseNegativeID"] },
  { reason: "raises an alarm, but only Titan's servers do that", tests: ["TestV3AlarmDeactivate"] }
]

/**
 * These tests compare revisions with those of a new cluster of etcd, which begin with 1 and have no
 * gaps, or expect one response of a watch for each revision. They run with revisions that are
 * numbered and delivered so.
 */
export const expectSmallRevisions: ReadonlySet<string> = new Set([
  "TestKVCompact",
  "TestKVCompactError",
  "TestKVDelete",
  "TestKVGetRetry",
  "TestKVRange",
  "TestLeasingTxnOwnerIf",
  "TestMirrorSync",
  "TestMutexWaitsOnCurrentHolder",
  "TestNamespaceWatch",
  "TestV3CompactCurrentRev",
  "TestV3LeaseExpire",
  "TestV3RangeRequest",
  "TestV3TxnInvalidRange",
  "TestV3TxnRangeCompare",
  "TestV3TxnRevision",
  "TestV3WatchCancelSynced",
  "TestV3WatchCancelUnsynced",
  "TestV3WatchCurrentPutOverlap",
  "TestV3WatchFromCurrentRevision",
  "TestV3WatchEmptyKey",
  "TestV3WatchWithFilter",
  "TestV3WatchMultipleEventsPutUnsynced",
  "TestV3WatchMultipleEventsTxnSynced",
  "TestV3WatchMultipleEventsTxnUnsynced",
  "TestV3WatchMultipleStreamsSynced",
  "TestV3WatchMultipleStreamsUnsynced",
  "TestV3WatchMultipleWatchersSynced",
  "TestV3WatchMultipleWatchersUnsynced",
  "TestWatchCompactRevision",
  "TestWatchMultiWatcher",
  "TestWatchReconnInit",
  "TestWatchRequestProgress",
  "TestWatchResumeCompacted",
  "TestWatchResumeInitRev",
  "TestWatchWithCreatedNotificationDropConn"
])
