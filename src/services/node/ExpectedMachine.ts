/**
 * Keeps a node from running another machine than the one that `Machine.serveAlone` was given. That
 * happens if the program has already provided a `StateMachine` to the node's layer.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { SettingsError } from "../errors/RaftErrors.ts"
import { hostedBy, newestOf } from "../machine/interface/HostedMachines.ts"
import type { Service } from "../machine/interface/MachineService.ts"
import type { Hosted } from "../machine/interface/NodeHooks.ts"
import type { VersionSchema } from "../machine/interface/VersionSchemas.ts"
import { Storage } from "../Storage.ts"

interface Expected {
  readonly name: string
  /** The schemas of the newest version. Each call of `implement` makes its own such object. */
  readonly schemas: VersionSchema["schemas"]
  /** Identifies the node, because a program's layer may build further nodes. */
  readonly storage: Storage["Service"]
}

export const ExpectedMachine = Context.Reference<Expected | undefined>("titan/ExpectedMachine", {
  defaultValue: () => undefined
})

/**
 * Returns true for a built-in machine, and for another result of `StateMachine.make`, also inside a
 * wrapper. Any other service may be a wrapper that hides the expected machine.
 */
const isOther = (hosted: Hosted, expected: Expected): boolean => {
  const schemas = newestOf(hosted)?.schemas
  return hosted.machine.nodeHooks?.hasFixedRules === true
    || (schemas?.state !== undefined && schemas !== expected.schemas)
}

/** Call this before the node reads its log, so that the wrong machine applies no command. */
export const check = Effect.fnUntraced(function*(machine: Service): Effect.fn.Return<void, SettingsError, Storage> {
  const expected = yield* ExpectedMachine
  if (expected === undefined || expected.storage !== (yield* Storage)) return
  if (!hostedBy(machine).all.every((hosted) => isOther(hosted, expected))) return
  return yield* new SettingsError({
    message: `serveAlone got the machine ${expected.name}, but its node already has another StateMachine, `
      + "and would run that one. Pass RaftNode.layer(options) without providing a machine to it"
  })
})
