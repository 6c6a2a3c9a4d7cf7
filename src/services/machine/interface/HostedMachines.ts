/**
 * Lists the machines of a node. A node has either the key-value store and the named machines that
 * share its log, or a single machine that *runs alone*: without the store and without a name.
 */
import { constFalse, constTrue, identity } from "effect/Function"
import * as Log from "../../../domain/Log.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import { ownMachine } from "../../status/OwnMachine.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import { commandIn } from "./EntryCommand.ts"
import type { Service } from "./MachineService.ts"
import { userOf } from "./MemoryUse.ts"
import type { Declarations, Hosted, HostedMachines } from "./NodeHooks.ts"
import type { VersionSchema } from "./VersionSchemas.ts"

/** Describes a machine that runs alone, and so has the whole log and snapshot to itself. */
export const alone = (machine: Service): Hosted => ({
  name: "",
  machine,
  declarations: machine.nodeHooks?.declarations,
  isOpen: constTrue,
  isUndeclared: constFalse,
  addressed: identity,
  commandIn: identity,
  memory: (state) =>
    userOf(machine, () => state().snapshot.sizeBytes, () => state().lastApplied > state().snapshot.last.index),
  report: ({ lastApplied, snapshot }) =>
    machine.nodeHooks?.hasFixedRules === true
      ? undefined
      : ownMachine(machine.nodeHooks?.versions?.running(), snapshot.sizeBytes, lastApplied)
})

export const hostedBy = (machine: Service): HostedMachines => {
  if (machine.nodeHooks?.hosted !== undefined) return machine.nodeHooks.hosted
  const only = alone(machine)
  return { all: [only], find: () => only, requestIn: identity }
}

/** Returns the program's newest version of a machine, if it has schemas. */
export const newestOf = (hosted: Hosted | undefined): VersionSchema | undefined =>
  hosted?.machine.nodeHooks?.versionSchemas?.all.at(-1)

/** Returns the last layout that the log declares after the applied entries, if there is one. */
export const unappliedLayout = (
  { decode }: Declarations,
  { lastApplied, log }: NodeState
): SchemaLayout | undefined => {
  // Stop at the start of the log too. In a new cluster it begins at a huge index while
  // `lastApplied` is still 0, and the loop would count all the way down.
  for (let index = log.lastIndex; index > Math.max(lastApplied, log.prev.index); index--) {
    const entry = Log.entryAt(log, index)
    const command = entry && commandIn(entry)
    const layout = command && decode(command)
    if (layout !== undefined) return layout
  }
  return undefined
}
