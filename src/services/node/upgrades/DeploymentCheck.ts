/** Refuses to start a program that can't run beside those of the other servers. */
import * as Effect from "effect/Effect"
import * as Log from "../../../domain/Log.ts"
import { listPeers } from "../../../domain/NodeState.ts"
import { SettingsError } from "../../errors/RaftErrors.ts"
import * as SharedParts from "../../machine/compatibility/SharedParts.ts"
import { refused } from "../../machine/compatibility/StateRestoring.ts"
import { levelIn } from "../../machine/encoding/NamedRequests.ts"
import { hostedBy, newestOf } from "../../machine/interface/HostedMachines.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import { announcedName, versionedIn } from "../../machine/interface/UpgradeTargets.ts"
import * as UpgradeAdvice from "../../machine/typed/UpgradeAdvice.ts"
import type { StorageError } from "../../Storage.ts"
import type { NodeBase } from "../NodePart.ts"

const waitMsMax = 2000

const explain = (name: string, version: number, options: string): string =>
  `until all servers have version ${version} of the state machine${name && ` "${name}"`}, this program's commands ` +
  `fail as not applied. If that version adds no command, add "isKnown: () => true" to the options of ${options}. ` +
  "Otherwise let isKnown return false for the new commands"

/** Returns true if more peers may announce their programs soon. */
const areCalling = ({ now, transport }: NodeBase, untilMs: number): Effect.Effect<boolean> =>
  // A peer is also "Unreachable" while the first call to it is under way.
  Effect.map(transport.contacts, (all) => now() < untilMs && all.some(({ problem }) => problem === "Unreachable"))

const adviceFor = (hosted: Hosted, version: number): string => {
  const atOnce = "While you develop, stop all servers before you start the new program"
  const call = UpgradeAdvice.callFor(newestOf(hosted))
  if (call === undefined) return `Start this server with its former program. ${atOnce}`
  return `Start this server with its former program. Then make the change in a copy with "version: ${version + 1}", `
    + `and serve ${call} (docs/change-machines.md). `
    + `Leave the schemas of version ${version} as they were, including the constants that both versions use. ${atOnce}`
}

/**
 * Refuses a program with an edited type or check. One running peer with the same parts is enough to
 * start, so that an edited program which has got in unnoticed can't keep the others out.
 */
const checkSharedParts = Effect.fnUntraced(function*(base: NodeBase, hosted: Hosted, untilMs: number) {
  const { id, transport } = base
  const compared = new Map<string, SharedParts.Comparison>()
  const compareNew = (): boolean => {
    for (const [peer, machines] of transport.supportedMachines()) {
      const levels = hosted.name === "" ? transport.supportedLevels().get(peer) : levelIn(machines, hosted.name)
      if (!compared.has(peer)) compared.set(peer, SharedParts.compare(hosted, machines, levels ?? 0))
    }
    return [...compared.values()].some(({ _tag }) => _tag === "Same")
  }
  // A dead member must not delay a healthy deployment, so only a difference waits for all peers.
  const isOpen = (): boolean => [...compared.values()].every(({ _tag }) => _tag === "Changed")
  while (!compareNew() && isOpen() && (yield* areCalling(base, untilMs))) yield* Effect.sleep(20)
  if (compareNew()) return
  const version = hosted.declarations?.version() ?? 1
  for (const [peer, comparison] of compared) {
    if (comparison._tag !== "Changed") continue
    const machine = `version ${version} of the state machine${hosted.name && ` "${hosted.name}"`}`
    const problem = `${peer} runs ${machine} with another schema: ${comparison.change}`
    if (comparison.isCertain) return yield* refused(problem, adviceFor(hosted, version))
    const line = `${problem}. This server starts, because the cause may be its other version of Effect`
    return yield* Effect.annotateLogs(Effect.logWarning(line), { node: id })
  }
})

/** Refuses a program whose commands would all fail until its rolling deployment ends. */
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
      // A machine that a member lacks altogether takes no commands, even with `isKnown`.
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

/** Call it before the node's loops run, so that a refused server has taken no part. */
export const run = Effect.fnUntraced(function*(base: NodeBase): Effect.fn.Return<void, SettingsError | StorageError> {
  // A new cluster switches before its first command, and its servers wait for each other.
  const isBlank = Log.isBlank(base.state().log)
  const untilMs = base.now() + (isBlank ? 0 : waitMsMax)
  for (const hosted of hostedBy(base.machine).all) {
    if (hosted.machine.nodeHooks?.versionSchemas !== undefined) yield* checkSharedParts(base, hosted, untilMs)
  }
  if (!isBlank) yield* checkIsKnown(base, untilMs)
})
