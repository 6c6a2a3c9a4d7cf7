/** Finds the checksums of a machine's state that the leader has logged, and compares them. */
import * as Effect from "effect/Effect"
import * as Pull from "effect/Pull"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import * as HandlerEntries from "../../services/machine/encoding/HandlerEntries.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import { commandIn } from "../../services/machine/interface/EntryCommand.ts"
import type { Service } from "../../services/machine/interface/MachineService.ts"
import type { StateHashing } from "../../services/machine/interface/StateHashing.ts"
import * as Checksums from "../../services/node/checksums/Checksums.ts"
import { StateHashes } from "../../services/node/comparisons/StateHashes.ts"
import * as Replay from "../../services/node/recovery/Replay.ts"
import type { Source } from "./Sources.ts"

export type LoggedState = Omit<HandlerEntries.State, "_tag">

interface Named {
  readonly name: string
  readonly isAlone: boolean
}

export const within = ({ isAlone, name }: Named, entries: ReadonlyArray<Entry>): ReadonlyArray<LoggedState> =>
  entries.flatMap((entry) => {
    const bytes = commandIn(entry)
    const own = bytes && (isAlone ? bytes : NamedRequests.requestFor(name, bytes))
    const check = own && HandlerEntries.decode(own)
    return check?._tag === "State" ? [check] : []
  })

/**
 * Limits the hashing between two snapshots, in the milliseconds that `StateHashes.ts` counts for
 * the bytes: 100 MB, and 1 kB for each entry. A large state is thus compared with only some logged
 * checksums, because all of a month could take hours.
 */
export class Budget {
  #ms = 500

  get isLeft(): boolean {
    return this.#ms > 0
  }

  earn(block: ReadonlyArray<Entry>): void {
    this.#ms += block.length * 0.005
  }

  spend(ms: number): void {
    this.#ms -= ms
  }
}

/** A checksum of another schema is "Incomparable", because it may differ for the same state. */
export const compare = Effect.fnUntraced(function*(
  hashing: StateHashing,
  told: LoggedState,
  budget?: Budget
): Effect.fn.Return<"Same" | "Other" | "Incomparable"> {
  const hashed = yield* new StateHashes(() => 0).hash(yield* Checksums.copyStates(hashing))
  budget?.spend(hashed.costMs)
  const [found] = Checksums.ofStates(hashed)
  if (found?.layout !== told.layout) return "Incomparable"
  return found.value === told.value ? "Same" : "Other"
})

/** Applies a block. After each entry that `due` has, it removes that checksum and calls `check`. */
export const applyBlock = Effect.fnUntraced(function*<E>(
  machine: Service,
  state: Replay.State,
  block: ReadonlyArray<Entry>,
  due: Map<LogIndex, LoggedState>,
  check: (told: LoggedState) => Effect.Effect<void, E>
) {
  const before = state.index
  for (const { index } of block) {
    const told = due.get(index)
    if (told === undefined) continue
    due.delete(index)
    yield* Replay.applyBlock(machine, state, block.slice(state.index - before, index - before))
    yield* check(told)
  }
  yield* Replay.applyBlock(machine, state, block.slice(state.index - before))
})

/** Returns sentences that name the possible causes of another state, apart from an edit. */
export const otherCauses = (hashing: StateHashing, { engine }: LoggedState): string => {
  const instability = hashing.replay?.()?.instability
  return (engine === Checksums.engine() ? "" : `The cause may be that the servers ran a Node with V8 ${engine}. `)
    + (instability === undefined ? "" : `The cause may be that ${instability}. `)
}

/**
 * Returns a function that reads the log up to an index, and gives the checksums that it has found
 * since its last call. A checksum is logged after the entry that it describes, so a replay must
 * read ahead. Damage ends the search, and the replay reports it when it gets there.
 */
export const lookahead = Effect.fnUntraced(function*(
  machine: Named,
  { base, entries }: Source
): Effect.fn.Return<(end: LogIndex) => Effect.Effect<ReadonlyArray<LoggedState>>, never, Scope.Scope> {
  const pull = yield* Stream.toPull(Stream.catch(entries, () => Stream.empty))
  let read = base
  return Effect.fnUntraced(function*(end: LogIndex) {
    const found: Array<LoggedState> = []
    while (read < end) {
      const some = (yield* Pull.catchDone(pull, () => Effect.undefined))?.flat()
      read = some === undefined ? Infinity : some.at(-1)?.index ?? read
      for (const one of within(machine, some ?? [])) found.push(one)
    }
    return found
  })
})
