/** Refuses to start a program whose handlers differ from those that have applied the stored log. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { commandIn } from "../../machine/encoding/EntryCommand.ts"
import * as HandlerEntries from "../../machine/encoding/HandlerEntries.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { StateMachine } from "../../StateMachine.ts"
import { type Recovered, StorageError } from "../../Storage.ts"

type Machine = StateMachine["Service"]

/** False for the data of `titan dev`, where saving a file must be enough to try an edit. */
export const AreRefused = Context.Reference<boolean>("titan/EditedHandlers/AreRefused", { defaultValue: () => true })

/** Makes the machines refuse a snapshot or an entry that records other handlers. */
export const enforce = Effect.fnUntraced(function*(machine: Machine): Effect.fn.Return<void> {
  if (!(yield* AreRefused)) return
  for (const hosted of hostedBy(machine).all) hosted.machine.nodeHooks?.handlers?.enforce()
})

/** Checks the records after the snapshot, so that a refused server has applied none of the log. */
export const checkLog = Effect.fnUntraced(function*(
  machine: Machine,
  { entries, snapshot }: Recovered
): Effect.fn.Return<void, StorageError> {
  for (const hosted of hostedBy(machine).all) {
    const handlers = hosted.machine.nodeHooks?.handlers
    if (handlers === undefined) continue
    for (const entry of entries) {
      const bytes = entry.index > snapshot.last.index ? commandIn(entry) : undefined
      const command = bytes && hosted.commandIn(bytes)
      const record = command && HandlerEntries.decode(command)
      const problem = record?._tag === "Marks" ? handlers.problemWith(record) : undefined
      if (problem !== undefined) return yield* problem
    }
  }
})

/** Fails if the replay of an archive has given other results or events than its cluster had. */
export const checkReplay = (machine: Machine): Effect.Effect<void, StorageError> =>
  Effect.forEach(hostedBy(machine).all, ({ machine: { nodeHooks }, name }) => {
    const index = nodeHooks?.handlers?.outcomes.differsAt
    if (index === undefined) return Effect.void
    const message = `the state machine${name && ` ${name}`} computes other results or events before entry ${index} `
      + "than the archived cluster did, so a handler, or a function that it calls, has probably changed. "
      + "Nothing was changed. Start the release that ran at that time. To accept the difference, which may undo "
      + "acknowledged commands, start all servers once with --accept-replay (acceptReplay, TITAN_ACCEPT_REPLAY=true)"
    return Effect.fail(new StorageError({ reason: "Unsupported", path: "state machine", message }))
  }, { discard: true })
