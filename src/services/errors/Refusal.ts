/**
 * Errors with which a server refuses a request because of the server's present condition, such as
 * overload. That condition changes, so an earlier attempt of the same request may have succeeded.
 * This module also has the message for a token that lacks a role.
 */
import * as ErrorResponse from "./ErrorResponse.ts"

/** The errors `Overloaded`, `DiskFull` and `Stopped`. */
export interface Refusal extends Error {
  readonly _tag: "Overloaded" | "DiskFull" | "Stopped"
  readonly isStoreFull?: boolean
  readonly quota?: string
  readonly detail?: string
}

export const storeFullText =
  "the command needs more room than the limit on stored data leaves; delete something first, or raise the limit on every server"

/**
 * The value of `DiskFull.quota` for a token that has too many leases. No quota of the store can
 * have this name.
 */
export const leasesQuota = "token:leases"

/** The value of `Forbidden.part` if the request names a lease that the token may not use. */
export const foreignLeasePart = "a lease of another token"

const tags: ReadonlySet<unknown> = new Set<Refusal["_tag"]>(["Overloaded", "DiskFull", "Stopped"])

export const isRefusal = (error: unknown): error is Refusal =>
  error instanceof Error && "_tag" in error && tags.has(error._tag)

/**
 * Returns the message of a `Forbidden`. `needed` is the role that the token lacks. `part` names the
 * data for which the token lacks it, and is present only if the token's rights are limited to some
 * of the data.
 */
export const missingRoleText = (
  { needed, part }: { readonly needed: string; readonly part?: string | undefined }
): string => {
  const text = `this needs a token with the role ${needed}`
  if (part === undefined) return text
  return `${text} for ${part}${
    part !== foreignLeasePart ? "; check the token's rights in the servers' tokens file" : ""
  }`
}

/**
 * Returns the HTTP response for a refusal. Pass the outcome "unknown" if an earlier attempt of the
 * same request may have been applied.
 */
export const respond = (
  error: Refusal,
  outcome: ErrorResponse.Outcome = "not-applied",
  message: string = error.message
) => {
  const { _tag, detail, quota } = error
  if (_tag !== "DiskFull") return ErrorResponse.respond({ _tag, ...(detail !== undefined && { message }), outcome })
  // Send `Retry-After` for a full disk, because it may have room soon, or another server may lead.
  // A full store gets none, because clients have to delete something first.
  return error.isStoreFull === true
    ? ErrorResponse.respond({ _tag, message, isStoreFull: true, ...(quota === undefined ? {} : { quota }), outcome })
    : ErrorResponse.respond({ _tag, message, outcome }, ErrorResponse.retryAfter)
}
