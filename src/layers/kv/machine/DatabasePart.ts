/**
 * A SQL transaction can also write keys of the key-value store. Those writes form one command, the
 * store's *part* of the transaction. This module flags such a command, because it may have more
 * operations than other transactions, and may change a key twice. The flag is not in the command's
 * bytes, so no client can set it.
 */
import type { Committed } from "../../../services/StateMachine.ts"
import { firstLevel } from "../../../support/Features.ts"

export const asPart = (committed: Committed): Committed & { readonly isPart: true } => ({ ...committed, isPart: true })

export const isPart = (committed: Committed, level: number): boolean =>
  level >= firstLevel.databaseParts && "isPart" in committed
