/**
 * The phrases that Titan 0.7.0 searches error messages for, and the searches that remain because
 * its servers send no field for these causes.
 */

/**
 * These phrases are part of the protocols, because clients of 0.7.0 search error messages for them.
 * Servers build their messages from them, so never change one. If clients must recognize a new
 * cause, add a field to the error instead of a phrase.
 */
export const phrases = {
  levelTooLow: "needs feature level",
  sameClusterId: ". Two clusters were begun",
  stillJoining: "is still joining its cluster",
  subscribe: "; subscribe "
} as const

/**
 * The causes of a refusal between two servers that code tells apart. `SameClusterId`: two separate
 * clusters were begun with the same id. `StillJoining`: the refusing server has only just joined,
 * so the refusal ends by itself.
 */
export type Diagnosis = "SameClusterId" | "StillJoining"

interface PeerProblem {
  readonly diagnosis?: string | undefined
  readonly reason?: string | null | undefined
}

const diagnosisPhrases: Readonly<Record<Diagnosis, string>> = {
  SameClusterId: phrases.sameClusterId,
  StillJoining: phrases.stillJoining
}

/** Returns true if a refusal between two servers has the cause `wanted`. */
export const hasDiagnosis = ({ diagnosis, reason }: PeerProblem, wanted: Diagnosis): boolean =>
  diagnosis === undefined ? reason?.includes(diagnosisPhrases[wanted]) === true : diagnosis === wanted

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
