/** Asks the leader for the effect of a change, and shows it in plain sentences. */
import type { VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import type { Member } from "../../../services/status/ServerStatus.ts"
import { type RequestFailed, toFailure } from "../state/Requests.ts"
import { describeVoters, judge, notesOn, type Situation, withFaults } from "./ChangeEffects.ts"
import { type MemberChange, type Preview, preview } from "./MemberChange.ts"

export type Asked =
  | { readonly state: "asks" }
  | { readonly state: "possible"; readonly found: Preview | undefined }
  | { readonly state: "refused"; readonly error: RequestFailed }

/**
 * The page asks for a preview once the user has stopped typing for `typingMs`. If the leader
 * refuses the change, the page asks again after `againMs`.
 */
const typingMs = 250
const againMs = 2000

/**
 * Asks the leader for the effect of `change`. Asks again when the user edits `change`, when another
 * operator changes the members, and regularly while the leader refuses.
 *
 * The caller sets `isMade` while it carries out `change`. The hook then ignores changes of
 * `members`, because `change` itself causes them.
 */
export const usePreview = (
  change: MemberChange | undefined,
  members: ReadonlyArray<Member>,
  isMade: boolean
): Asked => {
  const seen = useRef(members)
  if (!isMade) seen.current = members
  const key = JSON.stringify([change, seen.current.map(({ id, role }) => [id, role])])
  const [asked, set] = useState<Asked & { readonly key?: string }>({ state: "asks" })
  useEffect(() => {
    if (change === undefined) return undefined
    let timer: ReturnType<typeof setTimeout> | undefined
    let isOpen = true
    const ask = async () => {
      const next: Asked = await preview(change).then(
        (found) => ({ state: "possible", found }),
        (error: unknown) => ({ state: "refused", error: toFailure(error) })
      )
      if (!isOpen) return
      set({ ...next, key })
      if (next.state === "refused") timer = setTimeout(() => void ask(), againMs)
    }
    timer = setTimeout(() => void ask(), change.kind === "add" ? typingMs : 0)
    return () => {
      isOpen = false
      clearTimeout(timer)
    }
  }, [key])
  return asked.key === key ? asked : { state: "asks" }
}

/**
 * Returns why a request failed. Leaves out whether it took effect, because the caller says that.
 */
const reasonOf = ({ message, status }: RequestFailed): string => {
  if (status === 403) return "the role of your token doesn't allow changes of the members"
  return withoutOutcome(message).replace(/\.$/, "")
}

export const PreviewText = ({ asked, change, situation }: {
  readonly asked: Asked
  readonly change: MemberChange
  readonly situation: Situation
}): VNode => {
  if (asked.state === "asks") return <p class="muted">Asks the leader what this does…</p>
  if (asked.state === "refused") {
    return <p class="notice fail">This isn't possible now: {reasonOf(asked.error)}.</p>
  }
  const verdict = asked.found === undefined ? undefined : judge(asked.found, situation)
  return (
    <>
      {asked.found === undefined ? null : (
        <p>
          <strong>{describeVoters(withFaults(asked.found, situation.faults))}</strong>
        </p>
      )}
      {verdict === undefined ? null : <p class={verdict.isSafe ? "notice ok" : "notice"}>{verdict.text}</p>}
      <ul class="effects">
        {notesOn(change, situation).map((note) => <li key={note}>{note}</li>)}
      </ul>
    </>
  )
}

/** Says whether a change that failed may have been made. */
export const failureText = (error: RequestFailed): string =>
  error.outcome === "unknown"
    ? `It is unknown whether the change was made: ${error.reason}. Look at the list of members in a moment. You can also repeat the change; that does no harm.`
    : `The change was not made: ${reasonOf(error)}.`
