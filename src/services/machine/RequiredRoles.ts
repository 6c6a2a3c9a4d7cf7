/** Decides which role a client's token needs for a request to the state machine. */
import { type Role, roles } from "../RaftErrors.ts"
import type { StateMachine } from "./Machine.ts"
import type { RequestKind } from "./Requests.ts"

/** The roles for requests about which the machine says nothing. */
const usual: Readonly<Record<RequestKind, Role>> = { command: "write", query: "read", subscription: "read" }

/** Returns the role that a request needs. */
export type RoleFor = (kind: RequestKind, request: Uint8Array) => Role

/** A machine can require a higher role than usual, but no lower one. */
export const roleFor = (machine: Pick<StateMachine["Service"], "roleFor">): RoleFor => (kind, request) => {
  const named = machine.roleFor?.(kind, request)
  return named !== undefined && roles.indexOf(named) > roles.indexOf(usual[kind]) ? named : usual[kind]
}

/** Returns the members of a node with which front ends decide about a token's requests. */
export const accessRules = (
  machine: Pick<StateMachine["Service"], "permit" | "roleFor">,
  counts: { readonly refused: { Forbidden: number } }
): {
  readonly roleFor: RoleFor
  readonly permit: StateMachine["Service"]["permit"]
  readonly countForbidden: () => void
} => ({
  roleFor: roleFor(machine),
  permit: machine.permit,
  countForbidden: () => void counts.refused.Forbidden++
})
