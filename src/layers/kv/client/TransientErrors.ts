/** Recognizes errors from which a client can recover by itself. */
import { foreignLeasePart } from "../../../services/errors/Refusal.ts"

/**
 * Returns true if a client must replace its lease with a new one. Either the lease has ended, or
 * the client's access token no longer owns the lease, because the token was renamed or its rights
 * were limited after the lease was granted.
 */
export const needsNewLease = (error: { readonly _tag: string; readonly part?: unknown }): boolean =>
  error._tag === "LeaseNotFound" || (error._tag === "Unauthorized" && error.part === foreignLeasePart)
