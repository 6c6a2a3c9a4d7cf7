/**
 * Recognizes the cause of an error from its text. This is needed where servers of earlier releases
 * send no separate field for the cause.
 */

/**
 * These phrases are part of the protocols, because released clients search error messages for them.
 * Servers build their messages from them, so never change one. If clients must recognize a new
 * cause, add a field to the error instead of a phrase.
 */
export const phrases = {
  levelTooLow: "needs feature level",
  sameClusterId: ". Two clusters were begun",
  subscribe: "; subscribe "
} as const

/**
 * Returns "SameClusterId" if the text of a peer's refusal says that two separate clusters were
 * begun with the same id. A server's status has only that text.
 */
export const peerReason = (message: string): "SameClusterId" | undefined =>
  message.includes(phrases.sameClusterId) ? "SameClusterId" : undefined

/**
 * A phrase in the message with which a server refuses a peer while that server is still joining the
 * cluster. Never change it: a status reports only the text of a refusal, so other versions search
 * for this phrase.
 */
export const stillJoining = "is still joining its cluster"

/** Returns true if a peer's refusal is temporary, because the peer has only just joined. */
export const isPassingRefusal = (message: string): boolean => message.includes(stillJoining)

/**
 * Returns the problem that has interrupted a subscription, or `undefined` for any other error. For
 * a server of 0.7.0, that is the text before the advice to subscribe again.
 */
export const interruptionOf = (
  { message, problem }: { readonly message: string; readonly problem?: string }
): string | undefined => {
  if (problem !== undefined) return problem
  const end = message.indexOf(phrases.subscribe)
  return end === -1 ? undefined : message.slice(0, end)
}
