/** Refuses to start a program whose commands would all fail until its rolling deployment ends. */
import * as Effect from "effect/Effect"
import * as Log from "../../../domain/Log.ts"
import { listPeers } from "../../../domain/NodeState.ts"
import { SettingsError } from "../../errors/RaftErrors.ts"
import { levelIn } from "../../machine/encoding/NamedRequests.ts"
import { announcedName, versionedIn } from "../../machine/interface/UpgradeTargets.ts"
import type { NodeBase } from "../NodePart.ts"

const waitMsMax = 2000

const explain = (name: string, version: number): string =>
  `until all servers have version ${version} of the state machine${name && ` "${name}"`}, this program's commands ` +
  `fail as not applied. If that version adds no command, add "isKnown: () => true" to the options of upgrade. ` +
  "Otherwise let isKnown return false for the new commands"

/** Call it before the node's loops run, so that a refused server has taken no part. */
export const run = Effect.fnUntraced(function*(
  { id, machine, now, state, transport }: NodeBase
): Effect.fn.Return<void, SettingsError> {
  // A new cluster switches before its first command.
  if (Log.isBlank(state().log)) return
  const untilMs = now() + waitMsMax
  for (const { name, versions: { running, withoutIsKnown: version = 0 } } of versionedIn(machine)) {
    if (version <= running()) continue
    // A peer is also "Unreachable" while the first call to it is under way.
    while (now() < untilMs && (yield* transport.contacts).some(({ problem }) => problem === "Unreachable")) {
      yield* Effect.sleep(20)
    }
    const announced = transport.supportedMachines()
    const peers = listPeers(state())
    const earlier = peers.filter((peer) => {
      const machines = announced.get(peer)
      // A machine that a member lacks altogether takes no commands, even with `isKnown`.
      if (machines === undefined || (name !== "" && levelIn(machines, name) === undefined)) return false
      return (machines[announcedName(name)] ?? 1) < version
    })
    if (earlier.length > 0) {
      const message = `an earlier program runs on ${earlier.join(" ")}, and ${explain(name, version)}`
      return yield* new SettingsError({ message })
    }
    if (peers.every((peer) => announced.has(peer))) continue
    yield* Effect.annotateLogs(Effect.logWarning(explain(name, version)), { node: id })
  }
})
