/**
 * The feature level from which each of Titan's features applies. Servers replay old entries with
 * the rules of their level. So never change the level of a released feature, and never add a
 * feature to a released level. To add a level, give a new feature the next number.
 */
export const firstLevel = {
  // The node

  /** A session can belong to a limited token. */
  sessionOwners: 3,
  /** Snapshots share the pages of databases on the disk, which earlier versions can't read. */
  sharedPages: 5,
  /** Names in the archive have hashes (`Proof.ts`). Earlier versions would overlook them. */
  archiveProofs: 6,

  // Users' state machines

  /**
   * Plain machines use the stricter drafts of their state, not the legacy ones (`JsonDraft.make`).
   */
  strictDrafts: 3,
  /** Machines have ordered snapshots, time and subscriptions. */
  ownMachines: 5,
  /** A state that its schema refuses is stored without the schema (`state/ExactState.ts`). */
  exactStates: 6,
  /** An entry switches a machine to its next version (`VersionEntries.ts`). */
  machineVersions: 6,
  /**
   * Servers store checksums of results and states. Earlier releases wouldn't keep them up to date.
   */
  checkedReplays: 6,
  /** Snapshots keep the values that Effect's schemas would round (`state/PreciseValues.ts`). */
  preciseValues: 7,
  /** A machine keeps the first reply to each idempotency key (`KeyEntries.ts`). */
  idempotencyKeys: 8,
  /** A machine stores the positions of its consumers (`ConsumerEntries.ts`). */
  consumers: 8,
  /** The leader's checks decide about a command, not those of each server (`LeaderTrust.ts`). */
  leaderChecks: 9,
  /** Events have ids (`EventIds.ts`), and a consumer's position can lie within an entry. */
  eventPositions: 9,
  /** The log records how a machine computes its idempotency keys (`KeyRecords.ts`). */
  keyRecords: 9,
  /** The reply to a command names the procedure whose result doesn't fit its schema. */
  namedUnfitResults: 9,

  // The key-value store

  /** The store has transactions and leases, and knows when a key was created. */
  transactions: 1,
  /** The store keeps changes, for watches and reads of earlier revisions. */
  keyHistory: 1,
  /**
   * The cluster has timelines. Every release with them restores a backup to at least this level.
   */
  timelines: 2,
  /** The size of a failure's reply does not depend on its text. */
  fixedSizeFailures: 2,
  /** One command covers at most `commandKeysMax` keys. */
  commandKeysLimit: 2,
  /** A command can carry the rights of a limited token. */
  scopedCommands: 3,
  etcdTransactions: 3,
  /** Snapshots keep the keys that were deleted at the revision up to which history is compacted. */
  compactedDeletions: 3,
  /** The store's part of a database's transaction has wider limits (`DatabasePart.ts`). */
  databaseParts: 4,
  /** Servers compare hashes of their stores. */
  storeHashes: 5,

  // Databases

  /** The log has pages instead of statements. */
  pages: 4,
  /** The log has recorded rows in packed form. */
  packedChanges: 5,
  /** The leader takes the upload of a file for an import. */
  uploads: 5,
  /** Servers compress the row history, which snapshots contain. */
  compressedHistory: 6,

  // Queues

  /** Servers execute the commands of queues, as an extension of the store. */
  queueCommands: 3,
  flows: 3,
  /** One command retries or removes many jobs. */
  bulkChanges: 4,
  messages: 4,
  debouncedJobs: 4,
  cancellation: 5,
  restarts: 6,

  /** A job keeps the details of its attempts' errors. */
  attemptErrors: 4,
  /** A job that may have crashed its worker's process is isolated from others (`CrashRules.ts`). */
  suspects: 4,
  /** A job can store steps, be suspended, and add children while it runs. */
  steps: 4,
  schedules: 4,
  /** A job gets several messages of one name, and late ones are refused (`MessageRules.ts`). */
  messageQueues: 5,
  /**
   * A job that has resumed from a suspension is marked (`hasWaited`). Workers of older releases get
   * no job whose history they would misread.
   */
  histories: 5,
  /**
   * Servers mark and delay a job whose handler's calls don't match its history (`StuckRules.ts`).
   */
  stuckJobs: 6,

  /** A woken job waits at its original place, and does not count for the rate of its group. */
  wokenKeepsPlace: 5,
  /** The descendants of a cancelled job are removed even if they run. */
  cancelDescendants: 5,
  /** The jobs of a debounce key run in order (`DebounceOrder.ts`), and can have a `maxDelay`. */
  debounceOrder: 5,

  /**
   * A job that its group has allowed to run, but that hasn't begun, can lose that permission, for
   * example to a more urgent job.
   */
  revocableTurns: 4,
  /** A worker's limit for groups replaces the limits that the jobs set for their groups. */
  workerGroupLimits: 4,
  groupRates: 4,
  totalConcurrency: 4,
  /** Rate limits that are in force are found even if many unused ones are still stored. */
  allRateLimits: 4,

  /**
   * The command that ends a child also updates its flow, so the child's record need not be kept
   * longer for that.
   */
  followAtOnce: 4,
  /** A parent can fail with a child, or continue without it. */
  failurePolicy: 4,
  /** A parent learns of every failure of a child, not only of the first. */
  repeatedFailures: 4,
  flowDepth: 4,
  /** An unblocked parent waits at the place at which it was added. */
  parentKeepsPlace: 4,
  /** The removal of a flow includes the running jobs of queues without workers. */
  removeAbandoned: 4,
  /** A parent gets the results of its children without their payloads. */
  resultsWithoutPayload: 4
} as const

export type Feature = keyof typeof firstLevel

/** The highest feature level that this version supports. */
export const levelMax: number = Math.max(...Object.values(firstLevel))

/**
 * Returns true if a feature applies at the given level. A missing level counts as 0, at which no
 * feature applies. That is the case for the transactions of clients.
 */
export const hasFeature = ({ level = 0 }: { readonly level?: number }, feature: Feature): boolean =>
  level >= firstLevel[feature]
