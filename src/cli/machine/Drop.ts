/**
 * `titan machine drop MACHINE`: removes a state machine and its data from the cluster, and waits
 * until every member can start with a program that lacks the machine.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import * as DropEntries from "../../services/machine/encoding/DropEntries.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { listed, shellWord } from "../../services/text/Wording.ts"
import { firstLevel } from "../../support/Features.ts"
import * as Client from "../Client.ts"
import * as ClusterChanges from "../cluster/ClusterChanges.ts"
import { CommandFailed, failed, notMet, usageError } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"

const pollMs = 200

const refused = (message: string): CommandFailed =>
  new CommandFailed({ exitCode: notMet, message: visible(message), tag: "DropRefused", outcome: "not-applied" })

/** Finds the obstacles that the leader can't explain itself, because it would misread the drop. */
const findObstacle = ({ level = 0, ownMachines = [] }: ServerStatus): string | undefined => {
  if (ownMachines.some(({ machine }) => machine === undefined)) return DropEntries.runsAlone
  return level >= firstLevel.machineDrops
    ? undefined
    : `a drop needs feature level ${firstLevel.machineDrops}, and the cluster uses level ${level}. `
      + "Finish the upgrade of Titan; titan status shows what it waits for"
}

/** A server that answers gets this long for its snapshot, which has all the other machines. */
const snapshotMsMax = 300_000

type Answer = Pick<ServerStatus, "id" | "snapshotIndex">

/**
 * Waits until each member has a snapshot at `index` or later, and returns those that lack one. It
 * waits only `timeoutMs` if none of them answers.
 */
export const awaitSnapshots = Effect.fnUntraced(function*<R>(
  members: ReadonlyArray<string>,
  answers: Effect.Effect<ReadonlyArray<Answer>, never, R>,
  index: LogIndex,
  timeoutMs: number
): Effect.fn.Return<ReadonlyArray<string>, never, R> {
  const beganMs = yield* Clock.currentTimeMillis
  for (let waiting = members;; yield* Effect.sleep(pollMs)) {
    const all = yield* answers
    waiting = waiting.filter((id) => !all.some((one) => one.id === id && one.snapshotIndex >= index))
    const isWriting = all.some(({ id }) => waiting.includes(id))
    const limitMs = Math.max(timeoutMs, isWriting ? snapshotMsMax : 0)
    if (waiting.length === 0 || (yield* Clock.currentTimeMillis) - beganMs >= limitMs) return waiting
  }
})

const answersOf = (flags: Client.Flags, { clusterId, members }: ServerStatus) =>
  Client.atMembers(flags, members.flatMap(({ url }) => url ?? []), Effect.flatMap(RaftClient, ({ status }) => status))
    .pipe(
      Effect.orElseSucceed(() => []),
      Effect.map((all) =>
        all.flatMap((one) => one._tag === "Up" && one.status.clusterId === clusterId ? [one.status] : [])
      )
    )

const drop = Effect.fnUntraced(function*(flags: Client.Flags, machine: string) {
  const leader = yield* ClusterChanges.leader(flags)
  const obstacle = findObstacle(leader)
  if (obstacle !== undefined) return yield* refused(`not applied: ${obstacle}`)
  const client = yield* RaftClient
  const revision = yield* client.propose(DropEntries.encode(machine)).pipe(
    Effect.flatMap(DropEntries.indexIn),
    Effect.mapError((error) => error._tag === "Malformed" ? refused(error.message) : Client.toFailed(error))
  )
  const done = `dropped the machine ${machine} at revision ${revision}`
  const members = leader.members.map(({ id }) => id)
  const waiting = yield* awaitSnapshots(members, answersOf(flags, leader), revision, flags.timeoutMs)
  if (waiting.length === 0) {
    return yield* Client.print(flags, { machine, revision }, `${done}\nNow deploy a release without it`)
  }
  return yield* new CommandFailed({
    exitCode: failed,
    tag: "SnapshotPending",
    message: `${done}, but ${listed(waiting)} may still need it to start, for lack of a later snapshot. `
      + "Start any server that is down with the program that has the machine. "
      + `Then, before you deploy, repeat: titan machine drop ${shellWord(machine)} --yes`
  })
})

const unconfirmed = (machine: string): CommandFailed =>
  usageError(
    `nothing was changed. This command deletes the state, timers, idempotency keys and events of ${visible(machine)}, `
      + "and its name can't be used again. To keep a copy, first run titan snapshot save FILE. To go on, add --yes"
  )

export const command = Command.make(
  "drop",
  {
    machine: Argument.String("MACHINE").pipe(Argument.withDescription("Name of the machine")),
    yes: PlainFlag.boolean(
      "yes",
      "Really delete the machine; without this flag nothing changes, and the exit code is 2"
    ),
    ...Client.flags
  },
  (flags) => flags.yes ? Client.withClient(flags, drop(flags, flags.machine)) : Effect.fail(unconfirmed(flags.machine))
)
  .pipe(Command.withDescription(
    "Delete a machine with its data, and wait until every server can start without it. Needs the role admin. Exit code 3: refused; 1: dropped, but a server still needs it"
  ))
