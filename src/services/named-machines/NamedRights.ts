/**
 * Checks whether a *limited token*, one with rights to only some of the data, may send a request to
 * the store or to a named machine.
 */
import { Forbidden } from "../errors/RaftErrors.ts"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import type { StateMachine } from "../machine/interface/MachineService.ts"
import type { NodeHooks } from "../machine/interface/NodeHooks.ts"
import * as Rights from "../machine/interface/Rights.ts"

type Machine = StateMachine["Service"]

/**
 * Checks a request against a token's rights. A right covers a named machine as a whole. If the
 * request contains a store command, the store must also permit that one.
 */
export const permitting =
  (store: Machine, machines: ReadonlyMap<string, { readonly machine: Machine }>): NonNullable<NodeHooks["permit"]> =>
  (kind, bytes, caller, needed) => {
    const refused = (): Forbidden => Rights.needsEverything(needed)
    if (!NamedRequests.isNamed(bytes)) return store.nodeHooks?.permit?.(kind, bytes, caller, needed) ?? refused()
    if (NamedRequests.isOpening(bytes)) return refused()
    const { name, request } = NamedRequests.decode(bytes)
    const part = Rights.partOfMachine(name)
    if (!Rights.coverNamed(caller.rights, needed, part.kind, part.name)) {
      return new Forbidden({ needed, part: Rights.formatPart(part) })
    }
    const machine = machines.get(name)?.machine
    const inner = kind === "command" ? machine?.storeCommandOf?.(request) : undefined
    if (inner === undefined) return bytes
    const permitted = store.nodeHooks?.permit?.(kind, inner, caller, "write") ?? refused()
    if (permitted instanceof Forbidden) return permitted
    if (permitted === inner) return bytes
    const replaced = machine?.nodeHooks?.withStoreCommand?.(request, permitted)
    return replaced === undefined ? refused() : NamedRequests.encode(name, replaced)
  }
