/** Refuses to start this server if its program is incompatible with the other servers' programs. */
import * as Effect from "effect/Effect"
import * as Log from "../../../domain/Log.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { listPeers } from "../../../domain/NodeState.ts"
import { tally } from "../../../domain/Quorum.ts"
import { SettingsError } from "../../errors/RaftErrors.ts"
import type { Announcement } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as SharedParts from "../../machine/compatibility/SharedParts.ts"
import { refused } from "../../machine/compatibility/StateRestoring.ts"
import { levelIn } from "../../machine/encoding/NamedRequests.ts"
import * as UpgradeAdvice from "../../machine/guards/UpgradeAdvice.ts"
import { hostedBy, newestOf } from "../../machine/interface/HostedMachines.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import { announcedName, type Versioned, versionedIn } from "../../machine/interface/UpgradeTargets.ts"
import type { StorageError } from "../../Storage.ts"
import type { NodeBase } from "../NodePart.ts"

const waitMsMax = 2000

const explain = (name: string, version: number, options: string): string =>
  `until all servers have version ${version} of the state machine${name && ` "${name}"`}, this program's commands ` +
  `fail as not applied. If that version adds no command, add "isKnown: () => true" to the options of ${options}. ` +
  "Otherwise let isKnown return false for the new commands"

/** Returns true while it is worth waiting for more peers to connect and announce their programs. */
const areCalling = ({ now, transport }: NodeBase, untilMs: number): Effect.Effect<boolean> =>
  // Keep waiting for an "Unreachable" peer, because the first call to it may still be under way.
  Effect.map(transport.contacts, (all) => now() < untilMs && all.some(({ problem }) => problem === "Unreachable"))

const adviceFor = (hosted: Hosted, version: number, peer: NodeId): string => {
  const newest = newestOf(hosted)
  const call = UpgradeAdvice.callFor(newest)
  const options = `"version: ${version + 1}${UpgradeAdvice.optionsFor(newest) === "upgrade" ? "" : ", previous"}"`
  return [
    `Start this server with the program that ${peer} runs, or stop ${peer} if its program is the edited one`,
    `Leave the schemas of version ${version} as they were, including the constants that a later version uses`,
    ...(call === undefined || newest?.version !== version
      ? []
      : [`Make the change in a copy with ${options}, and serve ${call} (docs/change-machines.md#checks-and-types)`]),
    "If a check has only become looser, you may instead mark the new commands in the option levels",
    "If a bound comes from the date or the environment, test it in the handler instead",
    "In development, stop all servers before you start the new program"
  ].join(". ")
}

/**
 * Compares this program's schemas with those of the peers. It waits for more peers only while all
 * that have answered differ, and at most until `untilMs`.
 */
const comparePeers = Effect.fnUntraced(function*(base: NodeBase, hosted: Hosted, untilMs: number) {
  const { transport } = base
  const compared = new Map<NodeId, SharedParts.Comparison>()
  const isOpen = (): boolean => {
    for (const [peer, machines] of transport.supportedMachines()) {
      const levels = hosted.name === "" ? transport.supportedLevels().get(peer) : levelIn(machines, hosted.name)
      if (!compared.has(peer)) compared.set(peer, SharedParts.compare(hosted, machines, levels ?? 0))
    }
    // Stop waiting as soon as one peer has no conflicting schema. Otherwise a dead member would
    // delay each start of a healthy deployment.
    return [...compared.values()].every(({ _tag }) => _tag === "Changed")
  }
  while (isOpen() && (yield* areCalling(base, untilMs))) yield* Effect.sleep(20)
  isOpen()
  return [...compared]
})

/**
 * Refuses to start if a type or check was edited without a new version, because servers would then
 * disagree on which commands are valid.
 *
 * A difference alone doesn't show which side was edited. A peer with an edited program may have
 * started unchecked, because it reached no other server. That peer must not keep servers with the
 * correct program from starting. So this server starts if its log proves that the peers were
 * edited, and they are no majority.
 */
const checkSharedParts = Effect.fnUntraced(function*(base: NodeBase, hosted: Hosted, untilMs: number) {
  const compared = yield* comparePeers(base, hosted, untilMs)
  const changed = compared.flatMap(([peer, one]) => one._tag === "Changed" ? [{ peer, ...one }] : [])
  const [first] = changed
  if (first === undefined || compared.some(([, { _tag }]) => _tag === "Same")) return
  const version = hosted.declarations?.version() ?? 1
  const machine = `version ${version} of the state machine${hosted.name && ` "${hosted.name}"`}`
  const problem = `${first.peer} runs ${machine} with another schema: ${first.change}`
  // If the peers also differ from each other, there is no one right schema. A filter then probably
  // has a limit that differs in each process, such as the time at which it started. So this server
  // only warns.
  const isAgreed = changed.every(({ change, isCertain }) => isCertain && change === first.change)
  const votes = new Map(changed.map(({ peer }) => [peer, true]))
  const isRight = tally(base.state().configuration.latest, votes) !== "won" &&
    changed.every(({ peer }) => SharedParts.isOtherEdited(hosted, base.transport.supportedMachines().get(peer) ?? {}))
  if (isAgreed && !isRight) return yield* refused(problem, adviceFor(hosted, version, first.peer))
  const line = `${problem}. This server starts, because the cause may be the other program, or another version of `
    + "Effect. Give all servers the same checks and types"
  yield* Effect.annotateLogs(Effect.logWarning(line), { node: base.id })
})

/**
 * Refuses a program with a new version of a machine that lacks the option `isKnown`, while peers
 * run the old version. `isKnown` says which of the new version's commands the old version
 * understands. Without it, all those commands would fail until the last server is upgraded.
 */
const checkIsKnown = Effect.fnUntraced(function*(base: NodeBase, untilMs: number) {
  const { id, machine, state, transport } = base
  for (const { name, versions: { running, withoutIsKnown: version = 0 } } of versionedIn(machine)) {
    if (version <= running()) continue
    while (yield* areCalling(base, untilMs)) yield* Effect.sleep(20)
    const hosted = hostedBy(machine).all.find((one) => one.name === name)
    const explanation = explain(name, version, UpgradeAdvice.optionsFor(newestOf(hosted)))
    const announced = transport.supportedMachines()
    const peers = listPeers(state())
    const earlier = peers.filter((peer) => {
      const machines = announced.get(peer)
      // Ignore a member that lacks the machine altogether. No command is accepted then anyway, so
      // `isKnown` would not help.
      if (machines === undefined || (name !== "" && levelIn(machines, name) === undefined)) return false
      return (machines[announcedName(name)] ?? 1) < version
    })
    if (earlier.length > 0) {
      const message = `an earlier program runs on ${earlier.join(" ")}, and ${explanation}`
      return yield* new SettingsError({ message })
    }
    if (peers.every((peer) => announced.has(peer))) continue
    yield* Effect.annotateLogs(Effect.logWarning(explanation), { node: id })
  }
})

/**
 * Refuses a program that lacks the version that its peers run. `NeededVersions.ts` lets it pass if
 * the machine has had no command, but the first one would stop every server with this program.
 */
const checkOldest = Effect.fnUntraced(function*(base: NodeBase, { name, versions }: Versioned, untilMs: number) {
  if (versions.running() >= versions.oldest) return
  const peers = listPeers(base.state())
  // A peer without the machine is harmless, because no command is accepted until it has it.
  const isEarlier = (machines: Announcement): boolean =>
    (name === "" || levelIn(machines, name) !== undefined) && (machines[announcedName(name)] ?? 1) < versions.oldest
  const answered = (): ReadonlyArray<readonly [NodeId, Announcement]> =>
    [...base.transport.supportedMachines()].filter(([peer]) => peers.includes(peer))
  while (answered().every(([, one]) => isEarlier(one)) && (yield* areCalling(base, untilMs))) yield* Effect.sleep(20)
  if (name !== "" && answered().some(([, one]) => levelIn(one, name) === undefined)) return
  const earlier = answered().flatMap(([peer, one]) => isEarlier(one) ? [peer] : []).toSorted()
  if (earlier.length === 0) return
  const version = `version ${versions.running()}`
  return yield* refused(
    `${version} of the state machine${name && ` "${name}"`} runs on ${
      earlier.join(" ")
    }, and this program does not have it`,
    `Keep ${version} in the program, with upgrade, until titan status says that it can leave. `
      + "If the machine has had no command, you may instead stop all servers before you start the new program"
  )
})

/**
 * Runs the checks. Call it before the node's loops start, so that a refused server has neither
 * voted nor stored entries.
 */
export const run = Effect.fnUntraced(function*(base: NodeBase): Effect.fn.Return<void, SettingsError | StorageError> {
  // With a blank log there is nothing to check. A new cluster switches to its newest version before
  // its first command, and a joining server knows no members yet.
  if (Log.isBlank(base.state().log)) return
  const untilMs = base.now() + waitMsMax
  for (const hosted of hostedBy(base.machine).all) {
    if (hosted.machine.nodeHooks?.versionSchemas !== undefined) yield* checkSharedParts(base, hosted, untilMs)
  }
  for (const one of versionedIn(base.machine)) yield* checkOldest(base, one, untilMs)
  yield* checkIsKnown(base, untilMs)
})
