/**
 * An editor for SQL statements. A statement first runs read-only. If it would write, the user must
 * confirm it before it takes effect.
 */
import type { VNode } from "preact"
import { useEffect, useMemo, useRef, useState } from "preact/hooks"
import { fromStatement } from "../../../features/sql/model/SqlText.ts"
import { counted } from "../../../services/text/Wording.ts"
import { VisibleText } from "../keys/KeyText.tsx"
import { ConfirmedButton, ReadOnlyHint, ResultNotice, useActions } from "../parts/Actions.tsx"
import { toFailure } from "../state/Requests.ts"
import { Rows } from "./Rows.tsx"
import { compileError, type Result, run } from "./Statements.ts"

interface Answer {
  readonly result?: Result
  readonly problem?: string
  /** A statement that was refused because it writes. */
  readonly change?: string
  readonly isWaiting?: boolean
  readonly isOfChange?: boolean
}

/** A hook that runs statements, and ignores an answer if a later statement has been sent since. */
const useAnswer = (database: string) => {
  const [answer, show] = useState<Answer>({})
  const latest = useRef(0)
  const read = async (sql: string) => {
    const turn = ++latest.current
    show({ isWaiting: true })
    const next = await run(database, sql).then((result): Answer => ({ result }), async (error): Promise<Answer> => {
      const { reason, wouldWrite } = toFailure(error)
      const problem = wouldWrite ? await compileError(database, sql) : reason
      return problem === undefined ? { change: sql } : { problem }
    })
    if (turn === latest.current) show(next)
  }
  const write = async (sql: string): Promise<string> => {
    const turn = ++latest.current
    show({ isOfChange: true })
    const result = await run(database, sql, { mayWrite: true })
    if (turn === latest.current) show({ result, isOfChange: true })
    return `The statement has run, and changed ${counted(result.changes, "row")}.`
  }
  return { answer, read, write, clear: () => show({}) }
}

const Form = ({ isBusy, onInput, onRun, sql }: {
  readonly sql: string
  readonly isBusy: boolean
  readonly onInput: (sql: string) => void
  readonly onRun: () => void
}): VNode => {
  const isReady = !isBusy && fromStatement(sql) !== ""
  return (
    <div class="fields">
      <textarea
        class="mono"
        aria-label="Statement"
        rows={4}
        spellcheck={false}
        autocapitalize="off"
        placeholder="select * from … limit 100"
        value={sql}
        onInput={({ currentTarget }) => onInput(currentTarget.value)}
        onKeyDown={({ ctrlKey, key, metaKey }) => key === "Enter" && (ctrlKey || metaKey) && isReady && onRun()}
      />
      <div class="actions">
        <button type="button" class="primary" disabled={!isReady} title="Ctrl+Enter" onClick={onRun}>Run</button>
      </div>
    </div>
  )
}

export const Query = ({ database, given, onChange }: {
  readonly database: string
  /** A statement from the surrounding page. Each new one is put into the editor and run at once. */
  readonly given: { readonly sql: string } | undefined
  readonly onChange: () => void
}): VNode => {
  const [sql, setSql] = useState("")
  const { answer: { change, isOfChange, isWaiting, problem, result }, clear, read, write } = useAnswer(database)
  const actions = useActions(onChange)
  const panel = useRef<HTMLElement>(null)
  useEffect(() => {
    if (given === undefined) return
    setSql(given.sql)
    void read(given.sql)
    panel.current?.scrollIntoView({ block: "nearest" })
  }, [given])
  // Memoized, because the page renders again each time the cluster's status is updated.
  const rows = useMemo(() => result !== undefined && result.columns.length > 0 && <Rows result={result} />, [result])
  const onInput = (text: string) => {
    setSql(text)
    if (change !== undefined) clear()
  }
  return (
    <section ref={panel} class="panel jobs sql" aria-labelledby="query-title">
      <div class="jobs-title">
        <h2 id="query-title">Query</h2>
      </div>
      <Form sql={sql} isBusy={isWaiting === true || actions.isBusy} onInput={onInput} onRun={() => void read(sql)} />
      <div role="status">
        {(isWaiting === true || actions.isBusy) && <p class="muted">Running…</p>}
        {problem !== undefined && <p class="notice fail jobs-line">The statement has failed: {problem}</p>}
        {change !== undefined && <p class="notice">This statement changes the database, so it has not run.</p>}
      </div>
      {change !== undefined && (
        <div>
          <ConfirmedButton
            actions={actions}
            class="danger"
            text="Run as a change…"
            title={`Change the database ${database}?`}
            action="Change the database"
            change={() => write(change)}
          >
            <p>This takes effect on every server, and can’t be undone.</p>
            <pre><VisibleText text={change} isValue /></pre>
          </ConfirmedButton>
          <ReadOnlyHint what="run it" />
        </div>
      )}
      {isOfChange === true && !actions.isBusy && <ResultNotice result={actions.result} />}
      {rows}
    </section>
  )
}
