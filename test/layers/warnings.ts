/**
 * Collects the warnings and errors that a program logs, each with its cause. Leaves out those that
 * a busy machine causes.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { isStrain } from "../processes/Strain.ts"

export const warnings = () => {
  const lines: Array<string> = []
  const logger = Logger.make<unknown, void>(({ cause, logLevel, message }) => {
    if (logLevel !== "Warn" && logLevel !== "Error") return
    if (isStrain(String(message))) return
    const parts = [message].flat().map((part) => typeof part === "string" ? part : JSON.stringify(part))
    lines.push([...parts, ...(cause.reasons.length === 0 ? [] : [Cause.pretty(cause)])].join("\n"))
  })
  return { lines, logged: Effect.provide(Logger.layer([logger])) }
}
