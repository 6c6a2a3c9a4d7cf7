/** Runs a query of a machine with a payload that the user types. */
import type { VNode } from "preact"
import { useMemo, useState } from "preact/hooks"
import { VisibleText } from "../keys/KeyText.tsx"
import { type Answer, type Procedure, runQuery } from "./Calls.ts"
import { example } from "./Shapes.ts"

/** The most characters of an answer that are shown, because more would stall the page. */
const charactersMax = 100_000

const AnswerText = ({ kind, text }: Answer): VNode =>
  kind === "problem" ? <p class="notice fail jobs-line">Titan reports an error: {text}</p> : (
    <>
      {kind === "failure" && <p class="fail">The query has failed with one of its errors:</p>}
      <pre><VisibleText text={text.slice(0, charactersMax)} isValue /></pre>
      {text.length > charactersMax && (
        <p class="muted">
          This is only the beginning. <code>titan machine call</code> prints the whole answer.
        </p>
      )}
    </>
  )

export const QueryForm = ({ machine, query }: { readonly machine: string; readonly query: Procedure }): VNode => {
  const [payload, setPayload] = useState(() => query.payload === null ? "{}" : example(query.payload))
  const [answer, show] = useState<Answer>()
  const [isBusy, setBusy] = useState(false)
  const run = async () => {
    if (isBusy) return
    setBusy(true)
    show(undefined)
    show(await runQuery(machine, query.name, payload))
    setBusy(false)
  }
  // Memoized, because the page renders again with every status of the cluster.
  const shown = useMemo(() => answer !== undefined && <AnswerText {...answer} />, [answer])
  return (
    <>
      <div class="machine-query">
        {query.payload !== null && (
          <textarea
            class="mono"
            aria-label={`Payload of ${query.name}`}
            rows={2}
            spellcheck={false}
            autocapitalize="off"
            value={payload}
            onInput={({ currentTarget }) => setPayload(currentTarget.value)}
            onKeyDown={({ ctrlKey, key, metaKey }) => key === "Enter" && (ctrlKey || metaKey) && void run()}
          />
        )}
        <button type="button" class="primary" aria-label={`Run ${query.name}`} onClick={() => void run()}>Run</button>
      </div>
      <div role="status">{isBusy ? <p class="muted">Running…</p> : shown}</div>
    </>
  )
}
