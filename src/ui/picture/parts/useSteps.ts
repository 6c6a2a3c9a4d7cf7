/** Selects another event when the user presses a step button or a keyboard shortcut. */
import { useEffect, useRef } from "preact/hooks"
import type { Run } from "../model/Run.ts"
import { listTargets, stepIn, stepOfServer } from "../model/Steps.ts"
import { type Actions, keyAction } from "./Keyboard.ts"
import type { SetPosition } from "./usePosition.ts"

interface Options {
  readonly run: Run
  /**
   * `event` is the selected event. `causes` are the highlighted events, which show what led to some
   * event. `shown` are the events that pass the filters.
   */
  readonly event: number
  readonly causes: ReadonlyArray<number>
  readonly shown: ReadonlyArray<number>
  readonly set: SetPosition
  readonly openHelp: (isOpen: boolean) => void
}

export const useSteps = (options: Options): Actions & { readonly select: (event: number | undefined) => void } => {
  const { causes, event, openHelp, run, set, shown } = options
  const select = (next: number | undefined): void => {
    if (next !== undefined) set({ event: next, call: undefined })
  }
  const step: Actions["step"] = (along, direction) => {
    if (along === "Server") select(stepOfServer(run, shown, event, direction))
    else select(stepIn(along === "Cause" ? causes : shown, event, direction))
  }
  const jump: Actions["jump"] = (target, direction) => {
    const events = listTargets(run, target)
    // Wrap around to the other end if there is no further event in this direction.
    select(stepIn(events, event, direction) ?? (direction === 1 ? events[0] : events.at(-1)))
  }
  const actions = useRef({ step, jump, openHelp })
  actions.current = { step, jump, openHelp }
  useEffect(() => {
    const pressed = (key: KeyboardEvent): void => {
      if (keyAction(key, actions.current)) key.preventDefault()
    }
    addEventListener("keydown", pressed)
    return () => removeEventListener("keydown", pressed)
  }, [])
  return { step, jump, openHelp, select }
}
