/** Says what went wrong, and how to repeat the run. */
import type { VNode } from "preact"
import { useRef, useState } from "preact/hooks"
import { describeDivergence, type Divergence } from "../model/Divergence.ts"
import { eventAt, type Run } from "../model/Run.ts"
import { violationEvent } from "../model/Steps.ts"
import { duration, moment } from "../model/Words.ts"

/**
 * Copies the text of an element. Falls back to `execCommand`, because browsers may deny
 * `navigator.clipboard` to a page that is a local file.
 */
const copy = async (source: HTMLElement): Promise<void> => {
  try {
    await navigator.clipboard.writeText(source.textContent)
  } catch {
    getSelection()?.selectAllChildren(source)
    document.execCommand("copy")
  }
}

const Replay = ({ command }: { readonly command: string }): VNode => {
  const source = useRef<HTMLElement>(null)
  const [isCopied, setCopied] = useState(false)
  const press = (): void => {
    if (source.current === null) return
    void copy(source.current).then(() => setCopied(true))
  }
  return (
    <p class="replay">
      <span class="muted">Repeat this run:</span>
      <code ref={source}>{command}</code>
      <button type="button" onClick={press} aria-live="polite">{isCopied ? "Copied" : "Copy"}</button>
    </p>
  )
}

interface Props {
  readonly run: Run
  readonly divergence: Divergence | undefined
  readonly onSelect: (event: number) => void
}

/** Names the first command that gave two servers different states. */
const Origin = ({ divergence, onSelect, run }: Props & { readonly divergence: Divergence }): VNode => {
  const { atMs, node } = eventAt(run, divergence.event)
  return (
    <p>
      <button type="button" class="link" onClick={() => onSelect(divergence.event)}>
        The state machine of {run.recording.nodes[node]} is the first that differs, after entry {divergence.index} at
        {" "}
        {moment(atMs)}
      </button>
      : {describeDivergence(run, divergence)}.
    </p>
  )
}

export const Summary = ({ divergence, onSelect, run }: Props): VNode => {
  const { endMs, events, nodes, replay, title, violation } = run.recording
  if (violation === null) {
    return (
      <header class="summary">
        <h1>{title}</h1>
        <p class="muted">
          {nodes.length} servers, {events.length.toLocaleString("en")} steps in {duration(endMs)}. No rule was broken.
        </p>
        {replay !== null && <Replay command={replay} />}
      </header>
    )
  }
  const event = violationEvent(run)
  const who = violation.event === null ? "The run" : nodes[eventAt(run, event).node] ?? "A server"
  const detail = violation.detail.replace(`${violation.property}: `, "")
  return (
    <header class="summary broken">
      <h1>
        <button type="button" class="link" onClick={() => onSelect(event)}>
          {who} broke a rule at {moment(violation.atMs)}:
        </button>{" "}
        {violation.property}
      </h1>
      <p>{detail}</p>
      {divergence !== undefined && <Origin run={run} divergence={divergence} onSelect={onSelect} />}
      {replay !== null && <Replay command={replay} />}
    </header>
  )
}
