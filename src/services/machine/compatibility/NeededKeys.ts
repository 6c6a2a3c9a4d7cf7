/** Refuses to start a program that would not find the stored idempotency keys (`KeyChanges.ts`). */
import * as Effect from "effect/Effect"
import type { Recovered, StorageError } from "../../Storage.ts"
import * as KeyEntries from "../encoding/KeyEntries.ts"
import * as SchemaNotes from "../encoding/SchemaNotes.ts"
import * as VersionEntries from "../encoding/VersionEntries.ts"
import type { Service } from "../interface/MachineService.ts"
import { type Versioned, versionedIn } from "../interface/UpgradeTargets.ts"
import { refused } from "./StateRestoring.ts"

const problemOf = ({ commandIn, machine, name, versions }: Versioned, log: Recovered): StorageError | undefined => {
  const { keys, lossOf } = machine.nodeHooks?.delivery ?? {}
  let record = keys?.record
  let running = versions.running()
  for (const entry of log.entries) {
    const bytes = entry.index > log.snapshot.last.index ? SchemaNotes.commandIn(entry) : undefined
    const command = bytes && commandIn(bytes)
    if (command?.[0] !== 0) continue
    record = KeyEntries.recordIn(command) ?? record
    running = Math.max(running, VersionEntries.decode(command)?.version ?? 1)
  }
  // The trial of a later switch has compared the keys.
  const loss = record?.version === running ? lossOf?.(record) : undefined
  return loss && refused(`this program's state machine${name && ` "${name}"`} ${loss.harm}`, loss.cure)
}

/** The machine must have restored its snapshot. */
export const check = (machine: Service, log: Recovered): Effect.Effect<void, StorageError> =>
  Effect.forEach(versionedIn(machine), (one) => {
    const problem = problemOf(one, log)
    return problem === undefined ? Effect.void : Effect.fail(problem)
  }, { discard: true })
