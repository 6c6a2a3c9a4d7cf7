/**
 * Keeps the replicated states so small that every server can take a snapshot, receive one and
 * restart. It measures, and `MemoryPlan.ts` decides. Only the leader refuses commands, before the
 * log, so no result depends on a measurement.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { NodeMachine } from "../../adapters/NodeMachine.ts"
import type { Demand } from "../../machine/interface/DiskUse.ts"
import { type Claim, type MemoryUse, type MemoryUser, userOf } from "../../machine/interface/MemoryUse.ts"
import { type Limit, type LimitPart, statesLimitName } from "../../status/LimitAdvice.ts"
import { isSettled } from "../cluster/Leadership.ts"
import type { Heap } from "./Heap.ts"
import * as MemoryPlan from "./MemoryPlan.ts"
import { type Parts as LimitParts, ServerLimits } from "./ServerLimits.ts"
import { StateAccount, type Urgency } from "./StateAccount.ts"

interface Parts extends LimitParts {
  readonly machine: NodeMachine
  readonly waitingBytes: () => number
  readonly takeSnapshot: Effect.Effect<void>
}

/** The pauses between two measurements. */
const pauseMsMin = 20
const pauseMsMax = 250

/** From this share of the limit on, room is short. */
const shortFrom = 0.9

/** The share of the limit that the history of keys may then keep. */
const historyShare = 1 / 32

const holdsTimers = "the timers of a state machine wait, because the memory for replicated state is full"

const useOf = ({ machine, state }: Parts): MemoryUse => {
  if (machine.statesInHeap !== undefined) return machine.statesInHeap
  const user = userOf(machine, () => state().snapshot.sizeBytes)
  return {
    users: new Map(user && [[user, user.parts === undefined ? "machine" : "store"]]),
    withShrinks: new Set(user && machine.shrinks && [user]),
    claimOf: (command) => user && { user, command, shrinks: machine.shrinks }
  }
}

const demandOf = ({ command, shrinks, user }: Claim, bytesMax: number): Demand =>
  shrinks?.(command) === true ? "None" : user.demandOf?.(command, bytesMax) ?? "Growth"

export class MemoryKeeper {
  readonly servers: ServerLimits
  readonly #parts: Parts
  readonly #heap: Heap
  readonly #use: MemoryUse
  readonly #accounts = new Map<MemoryUser, StateAccount>()
  readonly #hasCommands = Latch.makeUnsafe()
  /** The states whose timers have waited since the memory is full, and whether that is logged. */
  readonly #held = new Map<string, boolean>()
  #heapBytes = 0
  /** The free bytes at the latest refusal. */
  #refusedAt = -Infinity

  constructor(parts: Parts, heap: Heap) {
    this.#parts = parts
    this.#heap = heap
    this.#use = useOf(parts)
    this.servers = new ServerLimits(parts, heap)
    for (const [user, name] of this.#use.users) this.#accounts.set(user, new StateAccount(user, name, parts.now))
  }

  /** A state with large snapshots may live outside of the heap. */
  #bytesOf({ bytes, weigh }: MemoryUser): number {
    return weigh === "BySnapshot" ? Math.min(bytes(), this.#heapBytes) : bytes()
  }

  #room(): MemoryPlan.Room {
    let used = 0
    for (const user of this.#accounts.keys()) used += this.#bytesOf(user)
    return { max: this.servers.lowest.bytesMax, used, states: this.#accounts.size }
  }

  /** Returns true if other work may copy the states, even if a snapshot arrives meanwhile. */
  hasSpareRoom(): boolean {
    const { max, used } = this.#room()
    return 2 * used <= max
  }

  get spareBytes(): number {
    return MemoryPlan.spareOf({ ...this.#room(), max: this.servers.own })
  }

  /** Decides about a command on the leader, and counts it if it fits. */
  admit(command: Uint8Array): MemoryPlan.Verdict {
    const claim = this.#use.claimOf(command)
    const account = claim && this.#accounts.get(claim.user)
    if (claim === undefined || account === undefined) return "Fits"
    const room = this.#room()
    // The store counts its own bytes, and keeps the values of commands outside of the heap.
    const commandBytes = claim.user.weigh === undefined ? 0 : command.length
    const verdict = MemoryPlan.decide(room, {
      stateBytes: this.#bytesOf(claim.user),
      unweighedBytes: account.unweighedBytes,
      isOutdated: Effect.isEffect(claim.user.weigh) && account.term !== this.#parts.state().term,
      commandBytes,
      demand: () => demandOf(claim, room.max)
    })
    if (verdict === "Fits") account.accept(commandBytes)
    if (verdict === "Full") this.#onRefusal(room)
    if (commandBytes > 0) this.#hasCommands.openUnsafe()
    return verdict
  }

  /**
   * Decides about a time entry that only fires timers. They fire in order, so one that shrinks the
   * state lets the other due ones pass too.
   */
  admitTimers(entry: Uint8Array, due: () => ReadonlyArray<Uint8Array>): boolean {
    const claim = this.#use.claimOf(entry)
    const account = claim && this.#accounts.get(claim.user)
    if (claim === undefined || account === undefined) return true
    const room = this.#room()
    const verdict = MemoryPlan.decideTimers(room, {
      stateBytes: this.#bytesOf(claim.user),
      unweighedBytes: account.unweighedBytes,
      commandBytes: entry.length
    })
    this.#hasCommands.openUnsafe()
    if (verdict === "Fits" || (claim.shrinks !== undefined && due().some(claim.shrinks))) {
      account.accept(entry.length)
      return true
    }
    if (verdict === "Full") {
      this.#onRefusal(room)
      if (!this.#held.has(account.name)) this.#held.set(account.name, false)
    }
    return false
  }

  #onRefusal({ max, used }: MemoryPlan.Room): void {
    if (2 * used <= max) return
    this.#refusedAt = max - used
    this.servers.onRefusal()
  }

  /** The memory counts as full from a refusal until clearly more of it is free. */
  limit(): Limit {
    const { max, used } = this.#room()
    const parts = [...this.#accounts.values()].map(({ name, user }): LimitPart => {
      const mostly = user.parts?.()[0]?.name
      const bytes = this.#bytesOf(user)
      if (user.parts === undefined) return { name, bytes, hasShrinks: this.#use.withShrinks.has(user) }
      return mostly === undefined ? { name, bytes } : { name, bytes, mostly }
    })
    return {
      name: statesLimitName,
      used,
      max,
      ...(this.#refusedAt > -Infinity && { isReached: true }),
      parts: parts.toSorted((a, b) => b.bytes - a.bytes),
      server: this.servers.lowest.id
    }
  }

  #weigh(account: StateAccount, isDoubtful: boolean): Effect.Effect<void> {
    const { unweighedBytes, user: { weigh } } = account
    const room = this.#room()
    const isShort = room.used > shortFrom * room.max || this.#refusedAt > -Infinity
    const state = this.#parts.state()
    const term = isSettled(state) ? state.term : undefined
    const isOutdated = term !== undefined && term !== account.term
    const usual: Urgency = isDoubtful || isOutdated || isShort ? "Soon" : "Rarely"
    const urgency = 2 * unweighedBytes > MemoryPlan.unweighedMax(room) ? "Now" : usual
    if (weigh === undefined || !account.isDue(urgency)) return Effect.void
    const waitingBytes = this.#parts.waitingBytes()
    if (weigh !== "BySnapshot") return account.weigh(weigh, waitingBytes, term)
    const isLarge = 2 * room.states * this.#bytesOf(account.user) > room.max
    if (urgency !== "Now" && !(isShort && isLarge && (isOutdated || unweighedBytes > 0))) return Effect.void
    // A snapshot is expensive, and can wait while the whole heap is within the limit.
    if (this.#heapBytes < shortFrom * room.max) return account.weigh(Effect.void, waitingBytes, undefined)
    return account.weigh(this.#parts.takeSnapshot, waitingBytes, term)
  }

  readonly #measure: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    this.#hasCommands.closeUnsafe()
    const collected = this.#heap.takeCollected()
    const before = this.#room()
    const unexplained = (collected ?? 0) - before.used - this.servers.otherBytes
    this.#heapBytes = this.#heap.usedBytes()
    for (const account of this.#accounts.values()) {
      yield* this.#weigh(account, unexplained > MemoryPlan.unweighedMax(before))
    }
    this.servers.measure(this.#room().used, collected)
    yield* this.servers.announce
    const { max, used } = this.#room()
    if (max - used > this.#refusedAt + max / 16) this.#refusedAt = -Infinity
    if (used < shortFrom * max) return this.#held.clear()
    for (const [state, isLogged] of this.#held) {
      if (!isLogged) yield* Effect.annotateLogs(Effect.logWarning(holdsTimers), { node: this.#parts.state().id, state })
      this.#held.set(state, true)
    }
    for (const { release } of this.#accounts.keys()) yield* release?.(historyShare * max) ?? Effect.void
  })

  readonly run: Effect.Effect<never> = this.#measure.pipe(
    Effect.andThen(Effect.timeoutOption(this.#hasCommands.await, pauseMsMax - pauseMsMin)),
    Effect.andThen(Effect.sleep(pauseMsMin)),
    Effect.forever
  )
}
