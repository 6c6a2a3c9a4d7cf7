/** Buttons that change the cluster, their confirmation, and the result. */
import type { ComponentChildren, VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import { useChanges, whyDisabled } from "../state/AllowChanges.ts"
import { type RequestFailed, toFailure } from "../state/Requests.ts"

export interface Result {
  readonly text: string
  readonly isFailed: boolean
}

export interface Actions {
  /** True while a change is under way. */
  readonly isBusy: boolean
  readonly result: Result | undefined
  /**
   * Runs `change`, and shows the sentence that it returns, unless that is empty. Meanwhile `change`
   * can report its progress with `show`.
   */
  readonly run: (change: (show: (text: string) => void) => Promise<string>) => void
}

const outcomes = {
  "not-applied": "Nothing was changed.",
  unknown:
    "The change may have been made, or may still be, even if this page doesn't show it. A second attempt can apply it twice."
}

const describe = ({ message, outcome }: RequestFailed): string => {
  const text = withoutOutcome(message)
  const sentence = `${text.charAt(0).toUpperCase()}${text.slice(1)}${/[.!?]$/.test(text) ? "" : "."}`
  return outcome === undefined ? sentence : `${sentence} ${outcomes[outcome]}`
}

/**
 * Returns `Actions`, which run a change of the cluster and hold its result. `onDone` is called
 * after each change, even a failed one.
 */
export const useActions = (onDone: () => void): Actions => {
  const [isBusy, setBusy] = useState(false)
  const [result, show] = useState<Result>()
  const run: Actions["run"] = (change) => {
    setBusy(true)
    void change((text) => show({ text, isFailed: false }))
      .then(
        (text) => show({ text, isFailed: false }),
        (error) => show({ text: describe(toFailure(error)), isFailed: true })
      )
      .finally(() => {
        setBusy(false)
        onDone()
      })
  }
  return { isBusy, result, run }
}

/** The result of the last change, which screen readers read aloud. */
export const ResultNotice = ({ result }: Pick<Actions, "result">): VNode => (
  <div role="status">
    {result !== undefined && result.text !== "" && (
      <p class={`notice ${result.isFailed ? "fail" : "ok"}`}>{result.text}</p>
    )}
  </div>
)

/** Says why the buttons are disabled. */
export const ReadOnlyHint = ({ what }: { readonly what: string }): VNode | null => {
  const changes = useChanges()
  const why = whyDisabled(changes, `Turn on “Allow changes” at the top to ${what}.`)
  return changes.isEnabled ? null : <p class="muted jobs-hint" id="read-only">{why}</p>
}

interface ButtonProps {
  readonly actions: Actions
  readonly onClick: () => void
  /** For screen readers, if the text alone does not say what the button changes. */
  readonly label?: string
  readonly class?: string
  readonly disabled?: boolean
  readonly children: ComponentChildren
}

export const ActionButton = ({ actions, children, label, onClick, ...others }: ButtonProps): VNode => {
  const changes = useChanges()
  const { isEnabled } = changes
  return (
    <button
      type="button"
      class={others.class}
      disabled={!isEnabled || actions.isBusy || others.disabled === true}
      aria-label={label}
      aria-describedby={isEnabled ? undefined : "read-only"}
      title={isEnabled ? undefined : whyDisabled(changes, "Turn on “Allow changes” first")}
      // A double click makes the change once, even if the server answers between the clicks.
      onClick={({ detail }) => detail <= 1 && onClick()}
    >
      {children}
    </button>
  )
}

interface ConfirmProps {
  readonly title: string
  readonly action: string
  readonly onConfirm: () => void
  readonly onClose: () => void
  readonly children: ComponentChildren
}

/** Asks before something is deleted. Escape and "Cancel" close it. */
const Confirm = ({ action, children, onClose, onConfirm, title }: ConfirmProps): VNode => {
  const element = useRef<HTMLDialogElement>(null)
  useEffect(() => element.current?.showModal(), [])
  return (
    <dialog ref={element} aria-labelledby="confirm-title" onClose={onClose}>
      <form
        method="dialog"
        onSubmit={({ submitter }) => {
          if (submitter instanceof HTMLButtonElement && submitter.value === "yes") onConfirm()
        }}
      >
        <h2 id="confirm-title" class="jobs-name">{title}</h2>
        <div>{children}</div>
        <div class="actions">
          <button autofocus>Cancel</button>
          <button class="danger" value="yes">{action}</button>
        </div>
      </form>
    </dialog>
  )
}

interface ConfirmedProps extends Omit<ButtonProps, "onClick">, Pick<ConfirmProps, "title" | "action"> {
  /** The button's caption. The text of the confirmation dialog comes from `children`. */
  readonly text: string
  readonly change: Parameters<Actions["run"]>[0]
}

/** A button that asks before it makes its change. */
export const ConfirmedButton = ({ action, change, children, text, title, ...button }: ConfirmedProps): VNode => {
  const [isAsking, ask] = useState(false)
  return (
    <>
      <ActionButton {...button} onClick={() => ask(true)}>{text}</ActionButton>
      {isAsking && (
        <Confirm
          title={title}
          action={action}
          onConfirm={() => button.actions.run(change)}
          onClose={() => ask(false)}
        >
          {children}
        </Confirm>
      )}
    </>
  )
}
