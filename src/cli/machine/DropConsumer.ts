/**
 * `titan machine drop-consumer [MACHINE] CONSUMER`: removes a consumer of a state machine's events,
 * and gives up the events that the consumer has not handled yet.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import { describeConsumer } from "../../server/health/ConsumerHealth.ts"
import * as ConsumerEntries from "../../services/machine/encoding/ConsumerEntries.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import type { OwnMachine } from "../../services/status/OwnMachine.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { counted, listed } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as ClusterChanges from "../cluster/ClusterChanges.ts"
import { CommandFailed, notMet } from "../ExitCodes.ts"

const notFound = (problem: string, tag = "MachineNotFound"): CommandFailed =>
  new CommandFailed({
    exitCode: notMet,
    message: `not applied: ${visible(problem)}`,
    tag,
    outcome: "not-applied"
  })

const noMachine = (all: ReadonlyArray<OwnMachine>, machine: string | undefined): CommandFailed => {
  if (all.length === 0) return notFound("the leader has no state machine of yours, or this token may read none")
  const names = all.flatMap((one) => one.machine ?? [])
  if (names.length === 0) return notFound("the state machine runs alone and has no name, so give only the consumer")
  const problem = machine === undefined ? "give the machine before the consumer" : `there is no machine ${machine}`
  return notFound(`${problem}; the cluster has ${listed(names)}`)
}

const noConsumer = ({ consumers = [], machine }: OwnMachine, name: string): CommandFailed => {
  const others = listed(consumers.map((one) => one.name).filter((other) => other !== name))
  const problem = `${machine ?? "the state machine"} has no consumer ${name}; it has ${others || "none"}`
  return notFound(problem, "ConsumerNotFound")
}

const drop = Effect.fnUntraced(function*(flags: Client.Flags, machine: string | undefined, name: string) {
  const leader = yield* ClusterChanges.leader(flags)
  // A leader that is still applying its log may not know the consumer yet, so wait for it.
  const { ownMachines = [] } = leader.failedCheck === "log"
    ? (yield* ClusterChanges.pollLeader(flags, (status) => status.failedCheck === "log" ? undefined : status)) ?? leader
    : leader
  const owner = ownMachines.find((one) => one.machine === machine)
  if (owner === undefined) return yield* noMachine(ownMachines, machine)
  const consumer = owner.consumers?.find((one) => one.name === name)
  if (consumer === undefined) return yield* noConsumer(owner, name)

  const entry = ConsumerEntries.encode({ _tag: "Drop", name })
  const client = yield* RaftClient
  const dropped = yield* client.propose(machine === undefined ? entry : NamedRequests.encode(machine, entry)).pipe(
    Effect.flatMap(ConsumerEntries.progressIn),
    Effect.mapError(Client.toFailed)
  )
  if (dropped === undefined) return yield* noConsumer(owner, name)
  const { backlog } = consumer
  return yield* Client.print(
    flags,
    { machine: machine ?? null, consumer: name, backlog },
    `dropped the consumer ${describeConsumer(machine, name)}, and gave up ${counted(backlog, "event")}\n`
      + "If it is still in the program, it goes on with new events"
  )
})

export const command = Command.make("drop-consumer", {
  names: Argument.String("[MACHINE] CONSUMER").pipe(
    Argument.between(1, 2),
    Argument.withDescription("Names of the machine and its consumer; a machine that runs alone has no name")
  ),
  ...Client.flags
}, (flags) => Client.withClient(flags, drop(flags, flags.names.at(-2), flags.names.at(-1) ?? ""))).pipe(
  Command.withDescription(
    "Give up the events that a consumer has not handled, and print their number from just before. Needs the role admin. Exit code 3: no such machine or consumer"
  )
)
