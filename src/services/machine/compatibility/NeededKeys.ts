/**
 * Refuses to start a program that computes idempotency keys differently from the program that
 * stored them (`KeyChanges.ts`). Such a program would not recognize a repeated command, and would
 * apply it again.
 */
import * as Effect from "effect/Effect"
import type { Recovered, StorageError } from "../../Storage.ts"
import * as KeyEntries from "../encoding/KeyEntries.ts"
import * as VersionEntries from "../encoding/VersionEntries.ts"
import * as EntryCommand from "../interface/EntryCommand.ts"
import type { Service } from "../interface/MachineService.ts"
import { type Versioned, versionedIn } from "../interface/UpgradeTargets.ts"
import { refused } from "./StateRestoring.ts"

const problemOf = ({ commandIn, machine, name, versions }: Versioned, log: Recovered): StorageError | undefined => {
  const { keys, lossOf } = machine.nodeHooks?.delivery ?? {}
  let record = keys?.record
  let running = versions.running()
  for (const entry of log.entries) {
    const bytes = entry.index > log.snapshot.last.index ? EntryCommand.commandIn(entry) : undefined
    const command = bytes && commandIn(bytes)
    if (command?.[0] !== 0) continue
    record = KeyEntries.recordIn(command) ?? record
    running = Math.max(running, VersionEntries.decode(command)?.version ?? 1)
  }
  // `record` says how the stored keys were computed. Compare it with this program only if it is for
  // the machine's version at the end of the log. If the machine has switched to a later version
  // since the record, the servers compared their keys before that switch.
  const loss = record?.version === running ? lossOf?.(record) : undefined
  return loss && refused(`this program's state machine${name && ` "${name}"`} ${loss.harm}`, loss.cure)
}

/**
 * Fails if this program would not recognize the stored idempotency keys. Call it after the machine
 * has restored its snapshot, which records how those keys were computed.
 */
export const check = (machine: Service, log: Recovered): Effect.Effect<void, StorageError> =>
  Effect.forEach(versionedIn(machine), (one) => {
    const problem = problemOf(one, log)
    return problem === undefined ? Effect.void : Effect.fail(problem)
  }, { discard: true })
