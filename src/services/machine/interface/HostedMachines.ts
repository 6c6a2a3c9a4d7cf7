/** Lists the machines of a node. A machine that runs alone is a list of one. */
import { constFalse, constTrue, identity } from "effect/Function"
import { ownMachine } from "../../status/OwnMachine.ts"
import type { Service } from "./MachineService.ts"
import { userOf } from "./MemoryUse.ts"
import type { Hosted, HostedMachines } from "./NodeHooks.ts"

/** Describes a machine that has the whole log and the whole snapshot. */
export const alone = (machine: Service): Hosted => ({
  name: "",
  machine,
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
