/** Errors after which a client can go on by itself. */
import { foreignLeasePart } from "../../../services/errors/Refusal.ts"

/**
 * Returns true if a client must replace its lease with a new one. Either the lease has ended, or
 * the client's access token has since been limited or renamed, and so no longer owns the lease.
 */
export const needsNewLease = (error: { readonly _tag: string; readonly part?: unknown }): boolean =>
  error._tag === "LeaseNotFound" || (error._tag === "Unauthorized" && error.part === foreignLeasePart)
