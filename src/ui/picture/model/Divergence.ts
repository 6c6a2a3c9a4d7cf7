/**
 * Finds the first log entry after which the state machines of two servers differ. Servers that have
 * applied the same entries must have the same state, so that entry is where a bug in the machine's
 * `apply` first shows.
 */
import type { Json } from "../../../testing/picture/Recording.ts"
import { isMachine, namesIn } from "./Machine.ts"
import { appliedIndex, eventAt, type Run } from "./Run.ts"

export interface Divergence {
  /** The index of the log entry after which the states of the two servers differ. */
  readonly index: number
  /**
   * `event` and `other` are the indices of the events in which the two servers applied the entry.
   */
  readonly event: number
  readonly other: number
}

/** Hashes a value together with its path. The sum of these hashes identifies a whole state. */
const hash = (path: string, value: Json): number => {
  let a = 0x9e3779b9
  let b = 0x85ebca6b
  for (const char of `${path}=${JSON.stringify(value)}`) {
    const code = char.codePointAt(0) ?? 0
    a = Math.imul(a ^ code, 0x01000193)
    b = Math.imul(b + code, 0xc2b2ae35) ^ (b >>> 13)
  }
  return (a >>> 0) * 2 ** 16 + (b >>> 16)
}

/**
 * Keeps a hash of the state of one server's state machine. A recording stores that state as values
 * with paths, such as `machine.accounts.anna`, and `sum` adds up the hashes of these values.
 */
class Fingerprint {
  readonly #parts = new Map<string, number>()
  sum = 0

  change(changes: { readonly [path: string]: Json }): void {
    for (const path in changes) {
      if (!isMachine(path)) continue
      const value = changes[path] ?? null
      const next = value === null ? 0 : hash(path, value)
      this.sum = (this.sum - (this.#parts.get(path) ?? 0) + next) % 2 ** 52
      if (value === null) this.#parts.delete(path)
      else this.#parts.set(path, next)
    }
    if (this.sum < 0) this.sum += 2 ** 52
  }

  /**
   * False if the machine's state was not recorded, or was cut because of its size. The path
   * `machine.…` marks such a cut.
   */
  get isWhole(): boolean {
    return this.#parts.size > 0 && !this.#parts.has("machine.…")
  }
}

interface Known {
  readonly event: number
  readonly sum: number
}

/** Maps each log index to the hashes of the servers' states after they applied that entry. */
const collect = (run: Run): ReadonlyMap<number, ReadonlyArray<Known>> => {
  const prints = run.recording.nodes.map(() => new Fingerprint())
  const applied = new Map<number, Array<Known>>()
  for (const [event, { changes, node }] of run.recording.events.entries()) {
    const print = prints[node]
    print?.change(changes)
    const index = appliedIndex(run, event)
    const lastApplied = changes["lastApplied"]
    // Skip an entry that wasn't fully applied. If the server crashed while applying it, the
    // recorded state is still the one from before the entry.
    const isDone = index !== undefined && typeof lastApplied === "number" && lastApplied >= index
    if (!isDone || print?.isWhole !== true) continue
    const known = applied.get(index) ?? []
    applied.set(index, known)
    known.push({ event, sum: print.sum })
  }
  return applied
}

/**
 * Returns the first entry after which two servers' states differ. If one server disagrees with
 * several others, `event` is on that server.
 */
export const findDivergence = (run: Run): Divergence | undefined => {
  for (const [index, known] of [...collect(run)].toSorted(([a], [b]) => a - b)) {
    const [first] = known
    const other = known.find(({ sum }) => sum !== first?.sum)
    if (first === undefined || other === undefined) continue
    const isFirstAlone = known.length > 2 && known.filter(({ sum }) => sum === first.sum).length === 1
    return isFirstAlone
      ? { index, event: first.event, other: other.event }
      : { index, event: other.event, other: first.event }
  }
  return undefined
}

const textOf = (value: Json | undefined): string => value === undefined ? "missing" : JSON.stringify(value)

/** Describes a difference, such as "accounts.anna is 95 on n2, and 96 on n3". */
export const describeDivergence = (run: Run, { event, other }: Divergence): string => {
  const one = eventAt(run, event).node
  const two = eventAt(run, other).node
  const own = run.values.state(one, event)
  const others = run.values.state(two, other)
  const { nodes } = run.recording
  const path = [...own.keys(), ...others.keys()].find((path) =>
    isMachine(path) && textOf(own.get(path)) !== textOf(others.get(path))
  )
  if (path === undefined) return ""
  const name = namesIn(path).join(".") || "the state"
  return `${name} is ${textOf(own.get(path))} on ${nodes[one] ?? "?"}, and ${textOf(others.get(path))} on ${
    nodes[two] ?? "?"
  }`
}
