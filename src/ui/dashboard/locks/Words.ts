/** The texts with which the page "Locks" describes locks, their holders and their waiters. */
import type { Contender } from "../../../features/coordination/Contender.ts"
import { counted } from "../../../services/text/Wording.ts"
import { absolute } from "../parts/Times.tsx"
import { serverNow } from "../state/ServerClock.ts"
import type { Lock } from "./LockIndex.ts"
import { type Kind, leaseBeganMs } from "./LockKeys.ts"

export const kindWords: Readonly<Record<Kind, readonly [one: string, many: string]>> = {
  lock: ["lock", "Locks"],
  election: ["election", "Elections"],
  semaphore: ["semaphore", "Semaphores"],
  barrier: ["barrier", "Barriers"],
  etcd: ["lock or election of etcd", "etcd"]
}

/**
 * Returns the name to show for a holder or waiter: the `label` that the program gave in its lock
 * options, or else its lease id. The label can be empty because Titan clients before 0.4.0 have no
 * default label, and etcd clients set one only in elections.
 */
export const programName = ({ label, lease }: Contender): string =>
  label === "" ? `unnamed program (lease ${lease})` : label

/** Returns for each lease the labels of the holders and waiters that use it. */
export const labelsByLease = (locks: ReadonlyArray<Lock>): ReadonlyMap<string, ReadonlySet<string>> => {
  const labels = new Map<string, Set<string>>()
  for (const { label, lease } of locks.flatMap(({ holders, waiters }) => [...holders, ...waiters])) {
    if (label !== "") labels.set(String(lease), (labels.get(String(lease)) ?? new Set<string>()).add(label))
  }
  return labels
}

const formatClock = (ms: number): string => absolute(ms, serverNow())

/**
 * Returns the time since which a program holds a lock. If the page didn't see it take the lock,
 * returns the earliest possible time.
 */
export const heldSince = (lock: Lock, holder: Contender): string => {
  const seenMs = lock.heldSinceMs.get(holder.token)
  if (seenMs !== undefined) return formatClock(seenMs)
  const beganMs = leaseBeganMs(holder)
  return beganMs === undefined ? "unknown" : `${formatClock(beganMs)} or later`
}

/** Example: "web-2, then web-3, then 4 more". */
export const queueText = (waiters: ReadonlyArray<Contender>): string => {
  const shown = waiters.length > 3 ? 2 : 3
  const rest = waiters.length - shown
  return [...waiters.slice(0, shown).map(programName), ...(rest > 0 ? [`${rest} more`] : [])].join(", then ")
}

/** Says who holds a lock. Example: "web-1 and 2 others". */
export const holdersText = ({ holders, kind, size, taken, waiters }: Lock): string => {
  if (kind === "barrier") return `${waiters.length} of ${size} programs have arrived`
  const [first, ...others] = holders
  if (first === undefined) return "nobody yet"
  const rest = others.length === 0 ? "" : ` and ${counted(others.length, "other")}`
  return `${programName(first)}${rest}${kind === "semaphore" ? ` (${taken} of ${size} permits)` : ""}`
}

/**
 * Returns the locks whose name, or the label of a holder or waiter, contains `text`, ignoring case.
 * A lock also matches if `text` is the lease id of a holder or waiter.
 */
export const search = (locks: ReadonlyArray<Lock>, text: string): ReadonlyArray<Lock> => {
  const wanted = text.trim().toLowerCase()
  if (wanted === "") return locks
  const has = (one: string) => one.toLowerCase().includes(wanted)
  return locks.filter((lock) =>
    has(lock.name) || [...lock.holders, ...lock.waiters].some((one) => has(one.label) || String(one.lease) === wanted)
  )
}

/** Says what the end of a lease does to a lock. */
export const effectOn = (lock: Lock, lease: string): string => {
  const isOwn = (one: { readonly lease: number }) => String(one.lease) === lease
  const title = `${kindWords[lock.kind][0]} “${lock.name}”`
  const holder = lock.holders.find(isOwn)
  if (holder === undefined) return `${title}: ${lock.waiters.filter(isOwn).map(programName).join(", ")} no longer waits`
  const next = lock.waiters.find((one) => !isOwn(one))
  const isFree = lock.holders.every(isOwn)
  const after = next === undefined || !isFree ? "" : `, and ${programName(next)} gets it`
  return `${title}: ${programName(holder)} loses it${after}`
}
