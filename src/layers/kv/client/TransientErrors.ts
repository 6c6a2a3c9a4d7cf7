/** Errors after which a client can go on by itself. */
import { foreignLeasePart } from "../../../services/Refusal.ts"

/**
 * The errors that pass by themselves, because the cluster elects a leader or restarts. The same
 * request can succeed later.
 */
export const passing: ReadonlySet<string> = new Set([
  "NoLeader",
  "DeadlineExceeded",
  "Overloaded",
  "OutcomeUnknown",
  "SessionExpired"
])

/**
 * Returns true if a client must replace a lease that it has granted. The lease has ended, or the
 * client's token has been limited or renamed since, and no longer owns it.
 */
export const needsNewLease = (error: { readonly _tag: string; readonly part?: unknown }): boolean =>
  error._tag === "LeaseNotFound" || (error._tag === "Unauthorized" && error.part === foreignLeasePart)
