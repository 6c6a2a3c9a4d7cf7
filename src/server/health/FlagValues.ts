/** Formats the settings from a server's status as the command-line flags that would set them. */
import type { KeptVoters } from "../../services/status/KeptVoters.ts"

const units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]] as const

/**
 * Formats a duration, such as "90s". It doesn't round, so that different settings never look the
 * same in a message.
 */
export const exactDuration = (ms: number): string => {
  const [unit, unitMs] = units.find(([, one]) => ms % one === 0) ?? ["ms", 1]
  return `${ms / unitMs}${unit}`
}

export const keepingFlags = ({ count, replaceAfterMs }: KeptVoters): ReadonlyArray<string> => [
  "--keep-voters",
  String(count),
  "--replace-after",
  exactDuration(replaceAfterMs)
]
