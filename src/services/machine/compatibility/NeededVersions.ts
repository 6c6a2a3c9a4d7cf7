/** Refuses to start a program that lacks a version of a machine that the log needs. */
import * as Effect from "effect/Effect"
import type { Recovered, StorageError } from "../../Storage.ts"
import { isFramed } from "../encoding/ValueCodec.ts"
import * as VersionEntries from "../encoding/VersionEntries.ts"
import * as EntryCommand from "../interface/EntryCommand.ts"
import type { Service } from "../interface/MachineService.ts"
import { type Versioned, versionedIn } from "../interface/UpgradeTargets.ts"
import * as CommandLevels from "./CommandLevels.ts"
import { refused } from "./StateRestoring.ts"

const keepOld = "Start it with a program that has this version, and remove the version when titan status allows it"
const keepNew = "A switch is final, so start this server with the program that the other servers run"

const problemOf = ({ commandIn, name, versions }: Versioned, log: Recovered): StorageError | undefined => {
  const machine = name === "" ? "the state machine" : `the state machine ${name}`
  const lacks = (index: number, version: number, advice: string): StorageError =>
    refused(`entry ${index} needs version ${version} of ${machine}, which this program does not have`, advice)
  let running = versions.running()
  for (const entry of EntryCommand.commandsAfter(log.entries, log.snapshot.last.index)) {
    const command = commandIn(entry.command)
    if (command === undefined) continue
    const next = VersionEntries.decode(command)
    if (running < versions.oldest) {
      const usesState = next === undefined ? isFramed(CommandLevels.read(command).content) : !next.beginning
      if (usesState) return lacks(entry.index, running, keepOld)
    }
    running = Math.max(running, next?.version ?? 1)
    if (running > versions.newest) return lacks(entry.index, running, keepNew)
  }
  return undefined
}

/**
 * Fails if an entry after the snapshot needs a version that this program lacks. Call it after the
 * machine has restored that snapshot.
 */
export const check = (machine: Service, log: Recovered): Effect.Effect<void, StorageError> =>
  Effect.forEach(versionedIn(machine), (one) => {
    const problem = problemOf(one, log)
    return problem === undefined ? Effect.void : Effect.fail(problem)
  }, { discard: true })

/** Returns the running version of each machine, by its name. */
export const running = (machine: Service): ReadonlyMap<string, number> =>
  new Map(versionedIn(machine).map(({ name, versions }) => [name, versions.running()]))
