/** Writes the settings in a status as the flags that give them. */
import type { KeptVoters } from "../../services/status/KeptVoters.ts"

const units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]] as const

/** Doesn't round, so that two values never have the same text. Example: "90s". */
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
