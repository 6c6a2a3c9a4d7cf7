/**
 * Describes a token's permissions to the dashboard, so that the dashboard can hide or disable the
 * actions that the server would refuse.
 */
import { keysWith } from "../../layers/kv/rights/Decision.ts"
import type { Holder } from "../../layers/teams/GuardedNode.ts"
import * as Rights from "../../services/machine/interface/Rights.ts"
import type { Reach, TokenAccess } from "./Protocol.ts"

const reachOf = (rights: ReadonlyArray<Rights.Right>, needed: "read" | "write"): Reach => ({
  prefixes: keysWith(rights, needed).prefixes,
  databases: rights
    .filter(({ kind, role }) => (kind === "database" || kind === "everything") && Rights.includes(role, needed))
    .map(({ isPrefix, name }) => ({ name, isPrefix }))
})

export const describe = ({ name, rights, role }: Holder): TokenAccess =>
  rights === undefined ? { role } : {
    role,
    limits: { name, rights: rights.map(Rights.format), read: reachOf(rights, "read"), write: reachOf(rights, "write") }
  }
