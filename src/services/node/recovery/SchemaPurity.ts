/** Refuses to start a machine whose schemas would give this process another state than others. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Configuration from "../../../domain/Configuration.ts"
import * as Levels from "../../../domain/Levels.ts"
import { isBeginning, isLeader } from "../../../domain/NodeState.ts"
import * as ImpureSchemas from "../../machine/audit/ImpureSchemas.ts"
import { isWrapped } from "../../machine/compatibility/AnnouncedLayouts.ts"
import { leaderChecksFrom } from "../../machine/compatibility/StartupCheck.ts"
import { refused } from "../../machine/compatibility/StateRestoring.ts"
import * as NamedRequests from "../../machine/encoding/NamedRequests.ts"
import * as SchemaNotes from "../../machine/encoding/SchemaNotes.ts"
import * as VersionEntries from "../../machine/encoding/VersionEntries.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Service } from "../../machine/interface/MachineService.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import * as UnstableKeys from "../../machine/state/UnstableKeys.ts"
import type { Recovered, StorageError } from "../../Storage.ts"
import { isPristine } from "../cluster/NewServer.ts"
import type { NodePart } from "../NodePart.ts"

const subjectOf = ({ name }: Hosted): string => `the state machine ${name}`.trim()

const isNew = ({ isOpen, name }: Hosted, log: Recovered): boolean => {
  // A server that joins, or waits for a snapshot, doesn't know the cluster's machines.
  const lacksState = log.damage !== undefined || log.prev.index > log.snapshot.last.index
  if (lacksState || Configuration.isUnknown(log.configuration)) return false
  // An empty disk may replace a lost one, so the first leader decides (`refusingNewCluster`).
  const isEmpty = log.entries.length === 0 && log.snapshot.last.index === 0
  if (isEmpty && Configuration.members(log.configuration).length > 1) return false
  if (name === "") return isPristine(log)
  return !isOpen() && !log.entries.some((entry) => {
    const bytes = SchemaNotes.commandIn(entry)
    return bytes !== undefined && NamedRequests.isOpening(bytes) && NamedRequests.decodeOpening(bytes).name === name
  })
}

const problemOf = (hosted: Hosted, { text }: UnstableKeys.UnstableKey): string =>
  `${subjectOf(hosted)} may compute different states on its servers: ${text}`

const checkKeys = (hosted: Hosted, log: Recovered): Effect.Effect<void, StorageError> => {
  const key = hosted.machine.nodeHooks?.purity?.unstableKey
  if (key === undefined) return Effect.void
  const problem = problemOf(hosted, key)
  return key.isCertain && isNew(hosted, log)
    ? Effect.fail(refused(problem, UnstableKeys.cure))
    : Effect.logWarning(`${problem}. No handler may depend on that order. ${UnstableKeys.cure}`)
}

/** Stops a leader whose log is blank, because its election proves that the cluster is new. */
export const refusingNewCluster = (machine: Service): NodePart | undefined => {
  const [problem] = hostedBy(machine).all.flatMap((hosted) => {
    const key = hosted.machine.nodeHooks?.purity?.unstableKey
    return key?.isCertain === true ? [problemOf(hosted, key)] : []
  })
  if (problem === undefined) return undefined
  const stop = Deferred.makeUnsafe<never, StorageError>()
  return {
    observe: (state) => {
      if (isLeader(state) && isBeginning(state)) Deferred.doneUnsafe(stop, refused(problem, UnstableKeys.cure))
    },
    loops: [Deferred.await(stop)]
  }
}

/** The checksums lack the last second before a crash, so they don't find all such commands. */
const checkCommands = (hosted: Hosted, log: Recovered): Effect.Effect<void, StorageError> => {
  const { entries, snapshot } = log
  const { purity, versions } = hosted.machine.nodeHooks ?? {}
  if (purity?.findRefusingClock === undefined) return Effect.void
  const ofTitan = hosted.name === "" ? Levels.ofTitan : Levels.ofMachine
  const trustedIndex = isWrapped(hosted) ? Infinity : leaderChecksFrom(log, ofTitan)
  let version = versions?.running() ?? 1
  for (const entry of entries) {
    const bytes = entry.index > snapshot.last.index ? SchemaNotes.commandIn(entry) : undefined
    const command = bytes && hosted.commandIn(bytes)
    if (command === undefined) continue
    version = Math.max(version, VersionEntries.decode(command)?.version ?? 1)
    const clock = purity.findRefusingClock(command, version)
    if (clock === undefined) continue
    // The server applies a command that its leader has accepted, unless a transformation fails.
    if (entry.index > trustedIndex && versions?.formatOf(version)?.lenient?.reread(command) !== undefined) continue
    return Effect.fail(refused(
      `${subjectOf(hosted)} would lose the command of entry ${entry.index}: its schema calls ${clock}, and refuses it`,
      // The running servers would refuse a program without the filter.
      `Let that filter accept every value, and start again. ${ImpureSchemas.cure}, in a new version (docs/change-machines.md)`
    ))
  }
  return Effect.void
}

/** The machine must have restored the snapshot of `log`. */
export const check = Effect.fnUntraced(
  function*(machine: Service, log: Recovered): Effect.fn.Return<void, StorageError> {
    for (const hosted of hostedBy(machine).all) {
      yield* checkKeys(hosted, log)
      yield* checkCommands(hosted, log)
    }
  }
)
