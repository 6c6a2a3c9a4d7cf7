/** Decides which role a client's token needs for a request to the state machine. */
import { type Role, roles } from "../../errors/RaftErrors.ts"
import { requestIn } from "../encoding/SubscriptionMessages.ts"
import { hostedBy } from "./HostedMachines.ts"
import type { StateMachine } from "./MachineService.ts"
import type { Hosted, NodeHooks } from "./NodeHooks.ts"
import type { RequestKind } from "./Requests.ts"

/** The default role for each kind of request. A machine's `roleFor` can only raise it. */
const usual: Readonly<Record<RequestKind, Role>> = { command: "write", query: "read", subscription: "read" }

/** Returns the role that a request needs. */
export type RoleFor = (kind: RequestKind, request: Uint8Array) => Role

type Machine = Pick<StateMachine["Service"], "roleFor">

export const higher = (a: Role | undefined, b: Role): Role =>
  a !== undefined && roles.indexOf(a) > roles.indexOf(b) ? a : b

/**
 * Returns the role that the machine's own `roleFor` requires for a request, if any. A watch, which
 * subscribes to a query's answer, also needs the role for that query.
 */
export const namedRole = (machine: Machine, kind: RequestKind, request: Uint8Array): Role | undefined => {
  const named = machine.roleFor?.(kind, request)
  const watch = kind === "subscription" ? requestIn(request) : undefined
  return watch?._tag === "Watch" ? higher(named, machine.roleFor?.("query", watch.query) ?? usual.query) : named
}

/**
 * Returns a function that gives the role for a request. The machine can require a higher role than
 * the default one, but no lower one.
 */
export const roleFor = (machine: Machine): RoleFor => (kind, request) =>
  higher(namedRole(machine, kind, request), usual[kind])

/**
 * Returns the part of a node's interface with which its APIs check whether a client's token may
 * make a request.
 *
 * @internal
 */
export const accessRules = (
  machine: StateMachine["Service"],
  counts: { readonly refused: { Forbidden: number } }
): {
  readonly roleFor: RoleFor
  readonly permit: NodeHooks["permit"]
  readonly hosted: ReadonlyArray<Hosted>
  readonly countForbidden: () => void
} => ({
  roleFor: roleFor(machine),
  permit: machine.nodeHooks?.permit,
  hosted: hostedBy(machine).all,
  countForbidden: () => void counts.refused.Forbidden++
})
