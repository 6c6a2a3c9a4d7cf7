/**
 * The workload of a simulated rolling deployment: clients of both the previous and the new version
 * of a user's program.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type { LogIndex } from "../../domain/Entry.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as CommandLevels from "../../services/machine/compatibility/CommandLevels.ts"
import { unreadable } from "../../services/machine/encoding/Reply.ts"
import { type Chain, definitionsOf } from "../../services/machine/typed/Definition.ts"
import * as StateMachine from "../../services/StateMachine.ts"
import type { Draws } from "../Draws.ts"
import type { Outcome } from "../history/Outcome.ts"
import { Calls } from "../picture/Calls.ts"
import { sameBytes } from "../rules/SessionRules.ts"
import { machineOf, type TestedMachine } from "../rules/TestedMachine.ts"
import { lineOf } from "../Values.ts"
import { mistakeIn, type Programs } from "../versions/VersionedLog.ts"
import type { Client } from "./Clients.ts"
import { allowingPacks } from "./PackingClient.ts"
import * as Setup from "./Setup.ts"
import type { Session, Workload } from "./Workload.ts"

/**
 * The state machine that runs before a deployment, and the requests of its clients.
 *
 * @category options
 * @since 0.4.0
 */
export interface Previous<S = unknown, C = unknown, R = unknown, Q = unknown, A = unknown> {
  readonly machine: TestedMachine<S, C, R, Q, A>
  /** Commands of this machine that prepare the state before the deployment begins. */
  readonly setup?: ReadonlyArray<NoInfer<C>> | undefined
  readonly command: (draws: Draws) => C
  readonly query: (draws: Draws) => Q
}

export interface Changed extends Previous {
  readonly invariant?: Programs["invariant"]
  readonly isRefusal?: Programs["isRefusal"]
}

interface Program extends Previous {
  readonly name: string
  readonly machine: StateMachine.Machine<unknown, unknown, unknown, unknown, unknown>
  readonly chain: Chain
  readonly on: Program["machine"]["on"]
}

const programOf = (name: string, given: Previous): Program => {
  if (typeof given?.command !== "function" || typeof given.query !== "function" || given.machine === undefined) {
    const message =
      "previous must be { machine, command, query }: the deployed machine, and the requests of its clients"
    throw new SettingsError({ message })
  }
  const machine = machineOf(given.machine)
  const chain = definitionsOf(machine)
  if (chain !== undefined) return { ...given, name, machine, chain, on: allowingPacks(machine) }
  throw new SettingsError({ message: `the ${name} machine must be a result of make or upgrade, or a plain object` })
}

/**
 * Wraps a machine so that it records the entries that it applies in `log`, for a replay after the
 * run. That includes an entry whose application makes the node stop.
 */
const recording = (
  { machine }: Program,
  log: Map<LogIndex, StateMachine.Committed>
): Layer.Layer<StateMachine.StateMachine> => {
  const keep = (one: StateMachine.Committed) => log.set(one.index, { ...one, command: new Uint8Array(one.command) })
  return StateMachine.around(machine.layer, {
    apply: (next, commands) => {
      commands.filter(({ command }) => CommandLevels.read(command).level === 0).forEach(keep)
      // Record a command that needs a feature level only if this server's reply shows that the
      // machine could read it. If such a command is sent before its level is in force, only the
      // machines that can't read it get to see it. It then has no effect, so the replay must leave
      // it out.
      return Effect.tap(
        next,
        (replies) =>
          Effect.sync(() => commands.filter((_, i) => !sameBytes(replies[i] ?? unreadable, unreadable)).forEach(keep))
      )
    }
  })
}

const start = (previous: Program, next: Program, programs: Programs, nowNs: () => number): Session => {
  const log = new Map<LogIndex, StateMachine.Committed>()
  const calls = new Calls()
  const counts: Record<Outcome<unknown>["_tag"], number> = { Done: 0, NotApplied: 0, Unknown: 0 }
  const request = Effect.fnUntraced(function*({ ask, draws, number }: Client, isRead: boolean) {
    // Client 0 makes the checks after the deployment and must get answers. It uses the new program,
    // because older clients may be refused by then.
    const { command, name, on, query } = number === 0 ? next : draws.pick([previous, next])
    const value = isRead ? query(draws) : command(draws)
    const ended = calls.begin(number, nowNs(), () => ({ text: `${name}: ${isRead ? "read " : ""}${lineOf(value)}` }))
    const outcome = yield* ask((asked) => {
      const access = on(asked)
      return isRead ? access.read(value) : access.propose(value)
    })
    ended(outcome, nowNs())
    counts[outcome._tag]++
    return outcome
  })
  return {
    stateMachine: recording(next, log),
    earlierStateMachine: recording(previous, log),
    rollsBack: true,
    allowsPacks: true,
    setup: Setup.stepsOf(
      previous.setup,
      ({ ask }, command) => ask((asked) => previous.machine.on(asked).propose(command))
    ),
    request,
    // At the end of the run, the nodes need only agree on the version that they run. The servers
    // already compare their states with each other, and the test cluster compares their results for
    // every command.
    contents: ({ nodeHooks }) => Effect.succeed(`version ${nodeHooks?.versions?.running()}`),
    mistake: () => mistakeIn(programs, [...log.values()].toSorted((a, b) => a.index - b.index)),
    findings: () => [],
    counts: () => ({ done: counts.Done, notApplied: counts.NotApplied, unknown: counts.Unknown }),
    history: () => "",
    calls: calls.recorded
  }
}

/**
 * Returns the workload for deploying `changed` over `deployed`. Throws a `SettingsError` if
 * `changed` is not a valid successor.
 */
export const workloadOf = (deployed: Previous, changed: Changed): Workload => {
  const previous = programOf("previous", deployed)
  const next = programOf("new", changed)
  const { version } = Arr.lastNonEmpty(previous.chain)
  if (!next.chain.some((definition) => definition.version === version)) {
    throw new SettingsError({
      message: `the previous machine runs version ${version}, which the new one lacks; deploy upgrade(previous, next)`
    })
  }
  const { invariant, isRefusal } = changed
  const programs: Programs = { previous: previous.chain, next: next.chain, invariant, isRefusal }
  return { start: ({ nowNs }) => start(previous, next, programs, nowNs) }
}
