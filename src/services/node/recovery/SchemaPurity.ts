/**
 * Refuses to start a machine whose schemas can give different results on different servers, for
 * example because a filter reads the clock, or a `HashMap` has keys whose hashes differ between
 * processes. For such keys, a machine that already has data only gets a warning, so that its data
 * stays reachable.
 */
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
import * as VersionEntries from "../../machine/encoding/VersionEntries.ts"
import { commandIn, commandsAfter } from "../../machine/interface/EntryCommand.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Service } from "../../machine/interface/MachineService.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import * as UnstableKeys from "../../machine/state/UnstableKeys.ts"
import type { Recovered, StorageError } from "../../Storage.ts"
import { isPristine } from "../cluster/NewServer.ts"
import type { NodePart } from "../NodePart.ts"

const subjectOf = ({ name }: Hosted): string => `the state machine ${name}`.trim()

const isNew = ({ isOpen, name }: Hosted, log: Recovered): boolean => {
  // A server that joins, or waits for a snapshot, can't tell whether the cluster has this machine
  // already. Assume that the cluster has it, so that the server isn't refused by mistake.
  const lacksState = log.damage !== undefined || log.prev.index > log.snapshot.last.index
  if (lacksState || Configuration.isUnknown(log.configuration)) return false
  // An empty disk doesn't prove that the cluster is new, because the disk may be the replacement
  // for a lost one. `refusingNewCluster` decides that case after the first election.
  const isEmpty = log.entries.length === 0 && log.snapshot.last.index === 0
  if (isEmpty && Configuration.members(log.configuration).length > 1) return false
  if (name === "") return isPristine(log)
  return !isOpen() && !log.entries.some((entry) => {
    const bytes = commandIn(entry)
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

/**
 * In a new cluster of several servers, refuses a machine whose `HashMap` or `HashSet` has keys that
 * hash differently between processes. When a server starts, `isNew` can't tell that such a cluster
 * is new. The cluster is certainly new once a server with a blank log wins an election, so the
 * returned `NodePart` stops that server at that moment.
 */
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

/**
 * Refuses to start if a command in the log no longer passes its schema, because a filter of the
 * schema reads the clock. The replay would otherwise skip a command that was acknowledged. The
 * checksums of `CheckedReplay.ts` don't find all such cases, because they don't cover the last
 * second before a crash.
 */
const checkCommands = (hosted: Hosted, log: Recovered): Effect.Effect<void, StorageError> => {
  const { entries, snapshot } = log
  const { purity, versions } = hosted.machine.nodeHooks ?? {}
  if (purity?.findRefusingClock === undefined) return Effect.void
  const ofTitan = hosted.name === "" ? Levels.ofTitan : Levels.ofMachine
  const trustedIndex = isWrapped(hosted) ? Infinity : leaderChecksFrom(log, ofTitan)
  let version = versions?.running() ?? 1
  for (const entry of commandsAfter(entries, snapshot.last.index)) {
    const command = hosted.commandIn(entry.command)
    if (command === undefined) continue
    version = Math.max(version, VersionEntries.decode(command)?.version ?? 1)
    const clock = purity.findRefusingClock(command, version)
    if (clock === undefined) continue
    // From `trustedIndex` on, servers rely on the leader's checks, and apply a command even if
    // their own filter rejects it. Such a command is lost only if it can't be decoded at all.
    if (entry.index > trustedIndex && versions?.formatOf(version)?.lenient?.reread(command) !== undefined) continue
    return Effect.fail(refused(
      `${subjectOf(hosted)} would lose the command of entry ${entry.index}: its schema calls ${clock}, and refuses it`,
      // Don't advise removing the filter, because this server would then be refused for having
      // another schema than the running ones.
      `Let that filter accept every value, and start again. ${ImpureSchemas.cure}, in a new version (docs/change-machines.md)`
    ))
  }
  return Effect.void
}

/**
 * Checks the schemas of all hosted machines. The machine must have restored the snapshot of `log`.
 */
export const check = Effect.fnUntraced(
  function*(machine: Service, log: Recovered): Effect.fn.Return<void, StorageError> {
    for (const hosted of hostedBy(machine).all) {
      yield* checkKeys(hosted, log)
      yield* checkCommands(hosted, log)
    }
  }
)
