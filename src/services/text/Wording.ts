/**
 * Writes lists, counts, durations and sizes for people: in errors, logs, commands and pages.
 *
 * The wording may change in any release. So a state machine must not use it in a result, which has
 * to be the same on servers of different releases.
 */

/** Example: "n1, n2 and n3". */
export const listed = (names: ReadonlyArray<string>, word: "and" | "or" = "and"): string =>
  names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} ${word} ${names.at(-1)}`

/** Example: "1 key", "2,000 keys". */
export const counted = (count: number, one: string, several: string = `${one}s`): string =>
  `${count.toLocaleString("en")} ${count === 1 ? one : several}`

const timeUnits = [["days", 86_400_000], ["h", 3_600_000], ["min", 60_000]] as const

/**
 * Returns the largest unit of which the duration has at least two, because "90 s" is easier to read
 * than "1.5 min".
 */
const timeUnitFor = (ms: number): readonly [unit: string, unitMs: number] =>
  timeUnits.find(([, unitMs]) => ms >= 2 * unitMs) ?? ["s", 1000]

/** Example: "500 ms", "1.5 s", "90 s", "2.5 min", "3 h", "7 days". */
export const duration = (ms: number): string => {
  if (ms < 1000) return `${Math.round(ms)} ms`
  const [unit, unitMs] = timeUnitFor(ms)
  return `${Number((ms / unitMs).toFixed(1))} ${unit}`
}

/** Rounds down to whole units, for a live counter on a page. Example: "0 s", "12 s", "2 min". */
export const wholeDuration = (ms: number): string => {
  const [unit, unitMs] = timeUnitFor(ms)
  return `${Math.floor(Math.max(0, ms) / unitMs)} ${unit}`
}

const sizeUnits = ["KiB", "MiB", "GiB"]

/** Uses the largest unit that fits. Example: "512 bytes", "1.5 MiB", "2 GiB". */
export const byteSize = (bytes: number): string => {
  const power = Math.min(sizeUnits.length, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return power === 0
    ? `${bytes} ${bytes === 1 ? "byte" : "bytes"}`
    : `${Number((bytes / 1024 ** power).toFixed(1))} ${sizeUnits[power - 1]}`
}

/** Quotes a name or path for a command that the reader pastes into a shell, if it needs that. */
export const shellWord = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`
