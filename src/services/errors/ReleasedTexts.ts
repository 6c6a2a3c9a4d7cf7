/**
 * Recognizes the cause of an error from its text. This is needed where servers of earlier releases
 * send no separate field for the cause.
 */
import { fromSystem, type Obstacle } from "./Obstacle.ts"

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

/** Returns true for the body of the 404 with which a server answers a path that it lacks. */
export const isUnknownRoute = (body: string): boolean => body.includes("\"message\":\"there is no route for ")

/**
 * If the message of an interrupted subscription advises subscribing again, returns the text before
 * that advice, which describes the problem.
 */
export const interruptionIn = (message: string): string | undefined => {
  const end = message.indexOf(phrases.subscribe)
  return end === -1 ? undefined : message.slice(0, end)
}

const pollTexts: ReadonlyArray<readonly [string, Obstacle]> = [
  ["not asked, because its URL has no TLS", "NotAsked"],
  ["its certificate is not trusted: it has expired", "Expired"],
  ["its certificate is not trusted: it is not valid yet", "NotYetValid"],
  ["its certificate is not trusted: it is not from a CA", "OtherCa"],
  ["its certificate is for another host", "OtherHost"],
  ["it does not speak TLS", "WithoutTls"],
  ["does not answer", "Timeout"]
]

/**
 * Classifies the text that says why a member could not be asked for its status, such as a timeout
 * or an expired certificate. The dashboard needs this because released servers send only the text.
 */
export const pollObstacle = (problem: string): Obstacle | undefined =>
  pollTexts.find(([text]) => problem.startsWith(text))?.[1] ?? fromSystem(problem).obstacle
