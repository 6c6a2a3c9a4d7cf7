/**
 * Keeps a double click from triggering two different actions. The first click can remove a row,
 * open a dialog or turn "Pause" into "Resume", so the second one would hit a control that the user
 * has not chosen.
 */

export interface Click extends Pick<MouseEvent, "clientX" | "clientY" | "detail" | "timeStamp"> {
  /** The button, link or summary under the pointer. */
  readonly control: object | undefined
  readonly label: string | undefined
}

const doubleClickMs = 500
const distancePxMax = 4

/** Returns true if `click` repeats `first`, but hits another action. */
export const isStray = (first: Click, click: Click): boolean => {
  // A click from the keyboard has the count 0.
  if (click.detail === 0 || click.control === undefined) return false
  // The browser's count follows the user's settings, but not every device reports it.
  const isRepeated = click.detail > 1 || (click.timeStamp - first.timeStamp <= doubleClickMs &&
    Math.hypot(click.clientX - first.clientX, click.clientY - first.clientY) <= distancePxMax)
  return isRepeated && (click.control !== first.control || click.label !== first.label)
}

/** Drops stray clicks anywhere in the page, before a component sees them. */
export const ignoreStrayClicks = (): void => {
  let first: Click | undefined
  document.addEventListener("click", (event) => {
    const { clientX, clientY, detail, target, timeStamp } = event
    const control = target instanceof Element ? target.closest("button, a, summary") ?? undefined : undefined
    const click = { clientX, clientY, detail, timeStamp, control, label: control?.ariaLabel ?? control?.textContent }
    if (first !== undefined && isStray(first, click)) {
      event.preventDefault()
      event.stopPropagation()
    } else {
      first = click
    }
  }, { capture: true })
}
