/**
 * Marks the store's part of a database's transaction, which may be longer than other transactions
 * and may change a key twice. The mark is not in the command's bytes, so no client can send it.
 */
import type { Committed } from "../../../services/StateMachine.ts"
import { firstLevel } from "../../../support/Features.ts"

export const asPart = (committed: Committed): Committed & { readonly isPart: true } => ({ ...committed, isPart: true })

export const isPart = (committed: Committed, level: number): boolean =>
  level >= firstLevel.databaseParts && "isPart" in committed
