/** The channel on which a child of `runNode` reports its results, as one line of JSON each. */
import { writeSync } from "node:fs"

export const descriptor = 3

/** Writes at once, because the caller may go on computing for minutes. */
export const report = (value: unknown): void => void writeSync(descriptor, `${JSON.stringify(value)}\n`)
