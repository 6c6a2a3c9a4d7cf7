/** Checks that this program has the named machines of a log, and can read their commands. */
import type { LogIndex } from "../../domain/Entry.ts"
import * as DropEntries from "../machine/encoding/DropEntries.ts"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import type { WordsFor } from "../machine/interface/MachineNames.ts"
import type { Committed } from "../machine/interface/Requests.ts"
import { StorageError } from "../Storage.ts"
import type { DroppedMachines } from "./DroppedMachines.ts"
import type * as NamedContent from "./NamedContent.ts"
import { type NamedMachine, type Opened, openedBy } from "./NamedMachine.ts"

/** The named machines of this program, by name. */
export type Parts = ReadonlyMap<string, NamedMachine> & {
  readonly wordsFor: WordsFor
  readonly dropped: DroppedMachines
}

/**
 * Returns the reason why this program can't apply the log once the entry at `index` has opened the
 * machine `name`, for example because the program lacks that machine. Returns `undefined` if it
 * can.
 */
const openingProblem = (
  parts: Parts,
  { level, name }: Pick<NamedContent.Head, "level" | "name">,
  index: LogIndex
): Pick<StorageError, "message" | "problem"> | undefined => {
  if (parts.dropped.has(name)) return undefined
  const part = parts.get(name)
  const advice = "Start this server with the program that the other servers run"
  const { builtIn, kind, name: known } = parts.wordsFor(name)
  if (part === undefined && builtIn !== undefined) {
    // Return only `message`, without the `problem` that the cases below have. When the log of a
    // restored cluster is replayed, an error with `problem` is reworded with other advice
    // (`ReplayErrors.ts`). This message needs no rewording, because its advice suits a replay too.
    const message =
      `the cluster has the ${kind} ${known} since entry ${index}, and this server does not have it. Start it with `
      + `${builtIn.setting}. A ${kind} can't be removed or renamed, because its ${builtIn.commands} are in the log`
    return { message }
  }
  if (part === undefined) {
    const problem = `the cluster has the state machine ${name} since entry ${index}, and this program does not have it`
    const message = `${problem}. Start this server with the program whose option machines contains ${name}. `
      + "If you want to delete the machine with its data, or have done so already, then run "
      + `titan machine drop ${name} --yes, which waits until this server can start without it`
    return { message, problem }
  }
  if (level <= part.supported) return undefined
  const problem =
    `the cluster uses feature level ${level} of the state machine ${name} since entry ${index}, and this program supports only level ${part.supported}`
  return { message: `${problem}. ${advice}`, problem }
}

export const requireOpening = (
  parts: Parts,
  opening: Pick<NamedContent.Head, "level" | "name">,
  index: LogIndex
): void => {
  const found = openingProblem(parts, opening, index)
  if (found !== undefined) throw new StorageError({ reason: "Unsupported", path: "state machine", ...found })
}

/** See `NamedMachines.problemWith`. */
export const problemWith = (
  parts: Parts,
  commands: ReadonlyArray<Pick<Committed, "index" | "command">>,
  trustedFrom: LogIndex = Infinity
): string | undefined => {
  const opened = new Map<string, Opened | undefined>([...parts].map(([name, part]) => [name, part.opened]))
  const dropped = new Set(parts.dropped.all.map(({ name }) => name))
  for (const { command, index } of commands) {
    const opening = NamedRequests.isOpening(command) ? NamedRequests.decodeOpening(command) : undefined
    if (opening !== undefined && !dropped.has(opening.name)) {
      requireOpening(parts, opening, index)
      parts.get(opening.name)?.requireSameOrder(opened.get(opening.name), opening)
      opened.set(opening.name, openedBy(opened.get(opening.name), opening, index))
    }
    // No server applies a machine's commands that follow its drop, so they need no check.
    const ended = DropEntries.machineIn(command)
    if (ended !== undefined && opened.get(ended) !== undefined && parts.dropped.mayDrop(ended)) {
      opened.delete(ended)
      dropped.add(ended)
    }
    const part = NamedRequests.find(parts, command)
    const present = part && opened.get(part.name)
    const problem = present && part?.problem(NamedRequests.requestIn(command), present, index > trustedFrom)
    if (problem !== undefined) return `the command of entry ${index} for the state machine ${part?.name} ${problem}`
  }
  return undefined
}
