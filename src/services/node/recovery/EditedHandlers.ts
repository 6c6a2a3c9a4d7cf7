/** Refuses to start a program whose handlers differ from those that have applied the stored log. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import { commandIn } from "../../machine/interface/EntryCommand.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { HandlerCheck, Hosted, LoggedState } from "../../machine/interface/NodeHooks.ts"
import { comparable } from "../../machine/interface/StateHashing.ts"
import type { StateMachine } from "../../StateMachine.ts"
import { unnamed } from "../../status/StateComparison.ts"
import { type Recovered, StorageError } from "../../Storage.ts"
import * as Checksums from "../checksums/Checksums.ts"
import { StateHashes } from "../comparisons/StateHashes.ts"

type Machine = StateMachine["Service"]

/** False for the data of `titan dev`, where saving a file must be enough to try an edit. */
export const AreRefused = Context.Reference<boolean>("titan/EditedHandlers/AreRefused", { defaultValue: () => true })

/** Makes the machines refuse a snapshot or an entry that records other handlers. */
export const enforce = Effect.fnUntraced(function*(machine: Machine): Effect.fn.Return<void> {
  if (!(yield* AreRefused)) return
  for (const hosted of hostedBy(machine).all) hosted.machine.nodeHooks?.handlers?.enforce()
})

const checkIn = (hosted: Hosted, entry: Entry): HandlerCheck | undefined => {
  const bytes = commandIn(entry)
  const command = bytes && hosted.commandIn(bytes)
  return command && hosted.machine.nodeHooks?.handlers?.decode(command)
}

/** Checks the records after the snapshot, so that a refused server has applied none of the log. */
export const checkLog = Effect.fnUntraced(function*(
  machine: Machine,
  { entries, snapshot }: Recovered
): Effect.fn.Return<void, StorageError> {
  for (const hosted of hostedBy(machine).all) {
    const handlers = hosted.machine.nodeHooks?.handlers
    if (handlers === undefined) continue
    for (const entry of entries) {
      const record = entry.index > snapshot.last.index ? checkIn(hosted, entry) : undefined
      const problem = record?._tag === "Marks" ? handlers.problemWith(record) : undefined
      if (problem !== undefined) return yield* problem
    }
  }
})

const differing = (name: string, what: string): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path: "state machine",
    message: `the state machine${name && ` ${name}`} computes ${what} `
      + "than the original cluster did, so a handler, or a function that it calls, has probably changed. "
      + "Nothing was changed. Start the release that ran at that time. To accept the difference, which may undo "
      + "acknowledged commands, start all servers once with --accept-replay (acceptReplay, TITAN_ACCEPT_REPLAY=true)"
  })

/** Fails if the replay of an archive has given other results or events than its cluster had. */
export const checkOutcomes = (machine: Machine): Effect.Effect<void, StorageError> =>
  Effect.forEach(hostedBy(machine).all, ({ machine: { nodeHooks }, name }) => {
    const index = nodeHooks?.handlers?.outcomes.differsAt
    return index === undefined
      ? Effect.void
      : Effect.fail(differing(name, `other results or events before entry ${index}`))
  }, { discard: true })

/** The checksum of a machine's state that a replay must have at some entry. */
export interface StateCheck {
  readonly index: LogIndex
  readonly run: Effect.Effect<void, StorageError>
}

const compareState = Effect.fnUntraced(function*(machine: Machine, name: string, told: LoggedState) {
  const { stateHashing } = machine
  const own = name || unnamed
  // Healthy programs may differ in these cases (`CheckedReplay.ts`).
  if (told.engine !== Checksums.engine() || comparable(stateHashing).get(own)?.replay?.()?.instability) return
  const copies = (yield* Checksums.copyStates(stateHashing)).filter((copy) => copy.machine === own)
  const found = Checksums.ofStates(yield* new StateHashes(() => 0).hash(copies))
  if (Checksums.findDifferent([{ ...told, machine: own }], found).length === 0) return
  return yield* differing(name, `another state up to entry ${told.index}`)
})

/** Finds the last checksum of each machine's state in the entries of an archive. */
export const findStateChecks = Effect.fnUntraced(function*(
  machine: Machine,
  entries: Stream.Stream<ReadonlyArray<Entry>, StorageError>
): Effect.fn.Return<ReadonlyArray<StateCheck>, StorageError> {
  const checked = hostedBy(machine).all.filter((one) => one.machine.nodeHooks?.handlers !== undefined)
  const last = new Map<string, LoggedState>()
  const note = (entry: Entry): void => {
    for (const hosted of checked) {
      const check = checkIn(hosted, entry)
      if (check?._tag === "State") last.set(hosted.name, check)
    }
  }
  if (checked.length > 0) yield* Stream.runForEach(entries, (block) => Effect.sync(() => block.forEach(note)))
  return [...last].map(([name, told]) => ({ index: told.index, run: compareState(machine, name, told) }))
    .toSorted((a, b) => a.index - b.index)
})
