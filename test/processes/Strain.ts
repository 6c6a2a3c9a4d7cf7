/** The warnings and log lines that a slow flush or a pause of the test's machine causes. */
import { problems } from "../../src/server/health/Problems.ts"

const { elections, pauses, slowDisk, slowNetwork } = problems

const toPattern = (text: string): string => text.replaceAll(/[.*+?^$()|[\]\\]/g, "\\$&").replaceAll(/\{\w+\}/g, ".+")

/** Matches any of the warnings. */
export const strain: string = [elections, pauses, slowDisk, slowNetwork].map(({ text }) => toPattern(text)).join("|")

const warnings = new RegExp(`\\n(?:${strain}).*`, "g")

/** The first words of the warnings that a healthy server logs on such a machine. */
export const loggedStrain: ReadonlyArray<string> = [
  "the event loop was blocked for ",
  "the disk was slow to make a write of the log durable",
  "the disk has not finished a write",
  "the disk keeps commits waiting",
  "the state machine has stalled",
  "the round trip to a peer is too long",
  "no leader for ",
  "a member stays far behind the leader",
  "a learner has not caught up"
]

/** Returns whether the message of a log line is one of these warnings. */
export const isStrain = (message: string): boolean => loggedStrain.some((words) => message.startsWith(words))

/** Matches their lines in each format of `Logging.ts`. */
const logLines = new RegExp(
  `^(?:.*\\bWARN\\b.*?[ "]|.*"message":")(?:${loggedStrain.map(toPattern).join("|")}).*\\n?`,
  "gm"
)

/** Removes all of these from the output. Waiting does not help, because most last for minutes. */
export const withoutStrain = (printed: string): string => printed.replaceAll(logLines, "").replaceAll(warnings, "")
