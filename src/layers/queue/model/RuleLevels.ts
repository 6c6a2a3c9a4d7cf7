/**
 * The feature level from which each later rule of queues applies. Servers replay old entries with
 * the rules of their level, so a released line never changes.
 */
const levels = {
  /** A job keeps the details of its attempts' errors. */
  attemptErrors: 4,
  /** The jobs of a dead worker become suspects (`CrashRules.ts`). */
  suspects: 4,
  /** A job can store steps, be suspended, and add children while it runs. */
  steps: 4,
  schedules: 4,
  /** A job gets several messages of one name, and late ones are refused (`MessageRules.ts`). */
  messageQueues: 5,
  /** A woken job says so, and earlier workers get no job whose history they would misread. */
  histories: 5,

  /** A woken job waits at its original place, and does not count for the rate of its group. */
  wokenKeepsPlace: 5,
  /** The descendants of a cancelled job are removed even if they run. */
  cancelDescendants: 5,
  /** The jobs of a debounce key run in order (`DebounceOrder.ts`), and can have a `maxDelay`. */
  debounceOrder: 5,

  /** A turn records its job's place, so that it can be taken back. */
  revocableTurns: 4,
  /** A worker's limit for groups replaces those of the jobs. */
  workerGroupLimits: 4,
  groupRates: 4,
  totalConcurrency: 4,
  /** Unused rate limits hide none that is in force. */
  allRateLimits: 4,

  /** The command that ends a child also updates its flow, so the child needs no longer record. */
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

/** Returns true if a rule applies. The transactions of clients have no level, and no such rule. */
export const hasRule = ({ level = 0 }: { readonly level?: number }, rule: keyof typeof levels): boolean =>
  level >= levels[rule]
