/**
 * Distinguishes a bug in a state machine's `apply` from its deliberate refusal of a command. In
 * both cases `apply` throws, and the state stays unchanged.
 */
import type { LogIndex } from "../../domain/Entry.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { lineOf } from "../Values.ts"
import { Violation } from "./Violation.ts"

export const noBugs = "apply throws only to refuse a command"

export type IsRefusal = ((error: Error) => boolean) | undefined

export const ifOnPurpose = "If it refuses the command on purpose, give the workload isRefusal: (error) => boolean"

/** Returns true if `error` is one that JavaScript throws for a mistake in the code. */
export const isBug = (isRefusal: IsRefusal, error: unknown): error is Error =>
  (error instanceof TypeError || error instanceof ReferenceError) && !isRefusal?.(error)

/**
 * Returns a violation if `apply` has thrown `error` by mistake. If a timer has fired the command,
 * every error counts as a mistake unless `isRefusal` accepts it, because no caller would receive
 * the refusal.
 */
export const bugIn = (
  isRefusal: IsRefusal,
  error: unknown,
  index: LogIndex,
  state: unknown,
  command: unknown,
  isTimer: boolean
): Violation | undefined => {
  const isOnPurpose = isTimer ? error instanceof Error && isRefusal?.(error) : !isBug(isRefusal, error)
  if (isOnPurpose) return undefined
  const place = /^ +(at .+)$/m.exec(String(propertiesOf(error).stack))?.[1]
  const lines = [
    `${isTimer ? "a timer at " : ""}entry ${index} throws ${String(error)}`,
    ...place === undefined ? [] : [place],
    `command: ${lineOf(command)}`,
    `state before: ${lineOf(state)}`,
    `Fix apply, with an upgrade if it is deployed. ${ifOnPurpose}`
  ]
  return new Violation(noBugs, lines.join("\n"))
}
