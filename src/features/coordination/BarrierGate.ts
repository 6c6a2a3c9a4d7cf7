/**
 * The gate of a barrier. It opens for exactly those programs that were counted, and none of them
 * can give up between the count and the opening.
 *
 * Each program *arrives* by writing a key. The value of `…/gate` is a revision: every program that
 * arrived up to that revision may pass. Before a program counts the arrivals, it writes a key below
 * `…/opening/`, and it opens the gate only if that key is unchanged. A program that gives up
 * deletes all keys below `…/opening/`, so a count that included it can't open the gate.
 *
 * `…/passed` lists the arrivals that passed most recently, so that a program whose own key is gone
 * can find out whether it passed. It lists ids and not revisions, because recovering a cluster
 * changes the revisions of keys, but not their values.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { Entry, Lease, Service } from "../../layers/kv/KeyValueClient.ts"
import { bootMs } from "../../services/time/BootClock.ts"
import type { Taken } from "./Acquisition.ts"
import { barrierGateMs } from "./Limits.ts"
import type { RequestError } from "./RequestError.ts"
import type { Patience } from "./WaitLimit.ts"
import { nextChange } from "./WaitQueue.ts"

/**
 * A waiting program reads the gate at least this often. If its own key is lost and its last read is
 * more than three intervals ago, `…/gate` and `…/passed` may have expired. The program then
 * searches the store's history of changes to learn whether it passed.
 */
const lookMs = barrierGateMs / 6

/** The most ids of passed arrivals that `…/passed` keeps from earlier openings of the gate. */
const passedMax = 1000

/** The number of keys that one transaction deletes. */
const deletionsMax = 100

/** One opening: the gate's values before and after it, and the ids of the arrivals that passed. */
type Opening = readonly [after: number, last: number, ids: ReadonlyArray<string>]

/** Returns the last part of an arrival's key, which is its unique id. */
const lastPart = (key: string): string => key.slice(key.lastIndexOf("/") + 1)

const decodeText = (entry: Entry | undefined): string => new TextDecoder().decode(entry?.value)

const parseOpenings = (entry: Entry | undefined): ReadonlyArray<Opening> =>
  entry === undefined ? [] : JSON.parse(decodeText(entry))

/** Adds an opening, and leaves out the oldest ones if there are too many ids. */
const withOpening = (openings: ReadonlyArray<Opening>, opening: Opening): ReadonlyArray<Opening> => {
  const all = [...openings, opening]
  let count = 0
  const first = all.findLastIndex(([, , ids]) => (count += ids.length) > passedMax)
  return all.slice(Math.min(first + 1, all.length - 1))
}

/**
 * An arrival of this program. `token` is the revision at which its key was created, and is unknown
 * until the cluster has answered.
 */
export interface Arrival {
  readonly key: string
  readonly token: number | undefined
  /**
   * When the program last saw the gate closed: the revision, and the time since the machine booted.
   */
  closed?: { readonly revision: number; readonly atMs: number }
}

/** An arrival that the cluster has confirmed. */
type Confirmed = Arrival & { readonly token: number }

const isNamed = (key: string, openings: ReadonlyArray<Opening>): boolean =>
  openings.some(([, , ids]) => ids.includes(lastPart(key)))

/**
 * Returns whether the gate has opened for an arrival whose key may be gone. The program may have
 * lost its lease before it was counted, or afterwards.
 */
const hasPassed = ({ key, token }: Arrival, gate: Entry | undefined, openings: ReadonlyArray<Opening>): boolean => {
  if (isNamed(key, openings)) return true
  if (token === undefined || Number(decodeText(gate)) < token) return false
  // The gate has moved past the token, but the arrival isn't listed. If a listed opening covers the
  // token, that opening didn't count the arrival. Otherwise an earlier version of Titan, which
  // lists no arrivals, may have opened the gate, so the arrival counts as passed.
  return !openings.some(([after, last]) => after < token && token <= last)
}

/**
 * The conditions and operations that a program adds to its transaction when it arrives again, after
 * it has lost an earlier arrival (see `returnOf`).
 */
interface Return {
  readonly conditions: ReadonlyArray<Txn.Condition>
  readonly operations: ReadonlyArray<Txn.Operation<unknown>>
}

/**
 * The result of a wait during which the program lost its arrival's key. It is `"Unknown"` if the
 * key history can't tell whether the gate opened for the program.
 */
export type End = "Passed" | "Unknown"

/** The barrier as it was at `revision`. */
interface View {
  readonly revision: number
  readonly gate: Entry | undefined
  /** The revision up to which arrivals may pass, or 0 if the gate's key doesn't exist. */
  readonly opened: number
  /** The tokens of all arrivals whose keys exist. */
  readonly present: ReadonlySet<number>
  /** The arrivals that still wait, oldest first. */
  readonly waiting: ReadonlyArray<{ readonly key: string; readonly createRevision: number }>
}

export class Gate {
  readonly #store: Service
  /** The prefix of the arrivals' keys. */
  readonly #arrivals: string
  readonly #all: string
  readonly #parties: number
  readonly #patience: Patience
  readonly #key: string
  readonly #passed: string
  /** The prefix `…/opening/`, below which a program writes a key before it counts the arrivals. */
  readonly #openings: string

  constructor(store: Service, all: string, parties: number, patience: Patience) {
    this.#store = store
    this.#arrivals = `${all}${parties}/`
    this.#all = all
    this.#parties = parties
    this.#patience = patience
    this.#key = `${all}gate`
    this.#passed = `${all}passed`
    this.#openings = `${all}opening/`
  }

  get #reads() {
    const arrivals = { keysOnly: true, sortBy: "createRevision" } as const
    return [Txn.get(this.#key), Txn.range(this.#arrivals, arrivals)] as const
  }

  #viewOf(revision: number, gate: Entry | undefined, page: Txn.Page | undefined): View {
    const opened = Number(decodeText(gate))
    const all = page?.items ?? []
    const present = new Set(all.map(({ createRevision }) => createRevision))
    return { revision, gate, opened, present, waiting: all.filter(({ createRevision }) => createRevision > opened) }
  }

  /**
   * Prepares a new attempt after this program's earlier arrivals were lost. Returns `"Passed"` if
   * the gate has opened for one of them. Otherwise, it returns the conditions and operations for
   * arriving again. These delete the keys of the earlier arrivals, which may still exist and would
   * make the program count twice.
   */
  readonly returnOf = Effect.fnUntraced(
    { self: this },
    function*(this: Gate, arrivals: ReadonlyArray<Arrival>): Effect.fn.Return<Return | End, RequestError> {
      if (arrivals.length === 0) return { conditions: [], operations: [] }
      const keys = [this.#key, this.#passed, ...arrivals.map(({ key }) => key)]
      const read = Txn.all(...keys.map((key) => Txn.get(key)))
      const { results: [gate, passed, ...found] } = yield* this.#patience.untilAnswered(this.#store.txn(read))
      const openings = parseOpenings(passed)
      const present = arrivals.map(({ key, token }, i) => ({ key, token: token ?? found[i]?.createRevision }))
      if (present.some((arrival) => hasPassed(arrival, gate, openings))) return "Passed"
      const nowMs = bootMs(yield* Clock.Clock)
      for (const { closed, key } of arrivals) {
        const isLongAgo = closed !== undefined && nowMs - closed.atMs > 3 * lookMs
        const end = isLongAgo ? yield* this.#endSince(closed.revision, key) : undefined
        if (end !== undefined) return end
      }
      const deletions = arrivals.map(({ key }) => Txn.delete(key))
      return {
        conditions: [this.#isUnchanged(gate)],
        operations: [...deletions, Txn.delete({ prefix: this.#openings })]
      }
    }
  )

  /**
   * Searches the key history for an opening that let this arrival pass. The gate's keys may have
   * expired since then.
   */
  readonly #endSince = Effect.fnUntraced({ self: this }, function*(this: Gate, revision: number, key: string) {
    const patience = this.#patience
    const store = this.#store
    // A watch doesn't say when it has caught up, so write a key and read up to that change.
    const mark = `${this.#openings}${lastPart(key)}`
    const end = yield* patience.untilAnswered(store.put(mark, ""))
    yield* patience.untilAnswered(store.delete(mark))
    const opening = store.watch({ prefix: this.#all }, { from: revision + 1, only: "put" }).pipe(
      Stream.takeWhile((change) => change.revision < end.revision),
      Stream.filter((change) =>
        change.type === "put" && change.key === this.#passed && isNamed(key, parseOpenings(change))
      ),
      Stream.runHead
    )
    return yield* Effect.match(patience.inTime(opening), {
      onSuccess: (found): End | undefined => Option.isSome(found) ? "Passed" : undefined,
      onFailure: (): End => "Unknown"
    })
  })

  /** A condition that is true if the gate has not opened since `gate` was read. */
  #isUnchanged(gate: Entry | undefined): Txn.Condition {
    return gate === undefined ? Txn.isMissing(this.#key) : Txn.value(this.#key).is(gate.value)
  }

  /**
   * Waits until the gate is open for an arrival. Returns `"Late"` if the program gave up before the
   * gate opened, and `"Lost"` if its key is gone, perhaps after the gate has opened.
   */
  readonly pass = Effect.fnUntraced({ self: this }, function*(this: Gate, { lease, place }: Taken, arrival: Confirmed) {
    const patience = this.#patience
    const store = this.#store
    const { token } = arrival
    const clock = yield* Clock.Clock
    arrival.closed = { revision: token, atMs: bootMs(clock) }
    for (;;) {
      const atMs = bootMs(clock)
      const { results: [gate, page], revision } = yield* patience.untilAnswered(store.txn(Txn.all(...this.#reads)))
      const view = this.#viewOf(revision, gate, page)
      if (!view.present.has(token)) return "Lost"
      if (view.opened >= token) return "Passed"
      arrival.closed = { revision, atMs }
      if (view.waiting.length >= this.#parties) yield* this.#open(lease)
      else if (!patience.isOver) {
        const changed = Effect.raceFirst(
          nextChange(store, { key: this.#key }, "put", revision + 1),
          nextChange(store, { key: place.key }, "delete", revision + 1)
        )
        yield* patience.during(Effect.timeoutOption(changed, lookMs))
      } else if (yield* this.giveUp(place.key, token, view.gate)) return "Late"
    }
  })

  /** Counts the arrivals, and lets them pass if there are enough and none gives up meanwhile. */
  readonly #open = Effect.fnUntraced({ self: this }, function*(this: Gate, { id: lease, ttlMs }: Lease) {
    const patience = this.#patience
    const store = this.#store
    const own = `${this.#openings}${lease}`
    const count = Txn.all(Txn.put(own, "", { lease }), Txn.get(own), Txn.get(this.#passed), ...this.#reads)
    const { results: [, claim, passed, gate, page], revision } = yield* patience.untilAnswered(store.txn(count))
    const { opened, waiting } = this.#viewOf(revision, gate, page)
    // The timeline tells at which revision the cluster was last restored. Read it after the
    // arrivals: if a restore happens between the two reads, all of them are then older and don't
    // count.
    const timeline = yield* patience.untilAnswered(store.timeline)
    const beganAt = timeline?.revision ?? 0
    const before = parseOpenings(passed)
    const passedIds = new Set(before.flatMap(([, , ids]) => ids))
    // Find the arrivals that only seem to wait: those from before a restore, and those that have
    // already passed. The latter appear because `titan recover` gives keys new revisions.
    const former = waiting
      .filter(({ createRevision, key }) => createRevision < beganAt || passedIds.has(lastPart(key)))
      .slice(0, deletionsMax)
    if (former.length > 0) {
      // Delete these arrivals, so that they don't count. A program that arrived before a restore or
      // recovery has lost its lease, so it arrives again if it still waits.
      yield* patience.untilAnswered(store.txn(Txn.all(...former.map(({ key }) => Txn.delete(key)))))
      return
    }
    const counted = waiting.slice(0, this.#parties)
    const last = counted[this.#parties - 1]?.createRevision
    if (last === undefined || claim === undefined) return
    // The gate's key must outlast the arrivals' keys. Otherwise, the key of a program that has
    // passed and then died would count again.
    const gateLease = yield* patience.untilAnswered(store.leases.grant({ ttl: Math.max(barrierGateMs, 2 * ttlMs) }))
    const openings = JSON.stringify(withOpening(before, [opened, last, counted.map(({ key }) => lastPart(key))]))
    const opening = Txn.if(Txn.revision(own).is(claim.revision), Txn.revision(this.#key).is(gate?.revision ?? 0))
      .then(
        Txn.put(this.#key, String(last), { lease: gateLease }),
        Txn.put(this.#passed, openings, { lease: gateLease }),
        Txn.delete({ prefix: this.#openings })
      )
      .else(Txn.get(this.#key))
    const done = yield* patience.untilAnswered(store.txn(opening))
    // If the condition failed but the gate has this call's lease, an earlier attempt of the same
    // request has opened it.
    const isOpen = done.succeeded || done.results[0]?.lease === gateLease.id
    // Revoke the gate's previous lease if this call has opened the gate, and otherwise the new
    // lease. Without this, a busy barrier would pile up leases.
    const unused = isOpen ? gate?.lease : gateLease.id
    if (unused !== undefined && unused !== 0) yield* Effect.ignore(store.leases.revoke(unused))
  })

  /** Leaves the barrier, unless the gate has opened since `gate` was read. */
  giveUp(key: string, token: number, gate: Entry | undefined): Effect.Effect<boolean, RequestError> {
    const leaving = Txn.if(this.#isUnchanged(gate), Txn.createRevision(key).is(token))
      .then(Txn.delete(key), Txn.delete({ prefix: this.#openings }))
    return Effect.map(this.#patience.untilAnswered(this.#store.txn(leaving)), ({ succeeded }) => succeeded)
  }

  /** Leaves the barrier unconditionally, and cancels any opening that has counted this program. */
  abandon(key: string): Effect.Effect<void> {
    return Effect.ignore(this.#store.txn(Txn.all(Txn.delete(key), Txn.delete({ prefix: this.#openings }))))
  }
}
