/** The keyboard shortcuts of the page. */
import type { Along, Direction, Target } from "../model/Steps.ts"

export const keys: ReadonlyArray<readonly [keys: string, meaning: string]> = [
  ["↓ ↑", "next and previous event"],
  ["Shift ↓ ↑", "next and previous event of the same server"],
  ["→ ←", "later and earlier event along the cause"],
  ["e", "next election; with Shift, the previous one"],
  ["f", "next fault; with Shift, the previous one"],
  ["v", "the violation"],
  ["/", "filter by key"],
  ["?", "this help"]
]

export interface Actions {
  readonly step: (along: Along, direction: Direction) => void
  readonly jump: (target: Target, direction: Direction) => void
  readonly openHelp: (isOpen: boolean) => void
}

const targets: { readonly [key: string]: Target } = { e: "Election", f: "Fault", v: "Violation" }

/**
 * Performs the shortcut of a key press, and returns true if there is one. Keys that are pressed in
 * a text field or a select box are left to that element.
 */
export const keyAction = (event: KeyboardEvent, { jump, openHelp, step }: Actions): boolean => {
  const { altKey, ctrlKey, key, metaKey, shiftKey, target } = event
  if (altKey || ctrlKey || metaKey || document.querySelector("dialog[open]") !== null) return false
  if (target instanceof Element && target.matches("input:not([type=checkbox]), select, textarea")) return false
  const jumpTo = targets[key.toLowerCase()]
  if (jumpTo !== undefined) jump(jumpTo, shiftKey ? -1 : 1)
  else if (key === "ArrowDown" || key === "ArrowUp") step(shiftKey ? "Server" : "All", key === "ArrowDown" ? 1 : -1)
  else if (key === "ArrowRight" || key === "ArrowLeft") step("Cause", key === "ArrowRight" ? 1 : -1)
  else if (key === "?") openHelp(true)
  else if (key === "/") document.getElementById("key-filter")?.focus()
  else return false
  return true
}
