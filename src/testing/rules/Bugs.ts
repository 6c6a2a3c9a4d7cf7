/** Tells a bug in `apply` from a refusal. Both throw, and both leave the state unchanged. */
import type { LogIndex } from "../../domain/Entry.ts"
import { lineOf } from "../Values.ts"
import { Violation } from "./Violation.ts"

export const noBugs = "apply throws only to refuse a command"

/** Returns a finding if `error` is one that JavaScript throws for a mistake in the code. */
export const bugIn = (error: unknown, index: LogIndex, state: unknown, command: unknown): Violation | undefined => {
  if (!(error instanceof TypeError || error instanceof ReferenceError)) return undefined
  const place = /^ +(at .+)$/m.exec(error.stack ?? "")?.[1]
  const lines = [
    `entry ${index} throws ${String(error)}`,
    ...place === undefined ? [] : [place],
    `command: ${lineOf(command)}`,
    `state before: ${lineOf(state)}`,
    "Fix apply. To refuse a command on purpose, return a result that says so, or throw a plain Error"
  ]
  return new Violation(noBugs, lines.join("\n"))
}
