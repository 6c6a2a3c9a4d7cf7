/** Errors after which a client can go on by itself. */
import { foreignLeasePart } from "../../../services/errors/Refusal.ts"

/**
 * Returns true if a client must replace a lease that it has granted. The lease has ended, or the
 * client's token has been limited or renamed since, and no longer owns it.
 */
export const needsNewLease = (error: { readonly _tag: string; readonly part?: unknown }): boolean =>
  error._tag === "LeaseNotFound" || (error._tag === "Unauthorized" && error.part === foreignLeasePart)
