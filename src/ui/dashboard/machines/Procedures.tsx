/**
 * Lists the procedures of a state machine: its queries and commands. The user can run a query on
 * the page. For a command, the page only shows how to call it from a shell.
 */
import type { VNode } from "preact"
import { useEffect, useMemo, useState } from "preact/hooks"
import type { OwnMachine } from "../../../services/status/OwnMachine.ts"
import { VisibleText } from "../keys/KeyText.tsx"
import { Command } from "../parts/Command.tsx"
import { Fact } from "../parts/Fact.tsx"
import { useCluster } from "../state/Cluster.ts"
import { memberUrls } from "../state/Endpoint.ts"
import { type RequestFailed, toFailure } from "../state/Requests.ts"
import { callLine, describeMachine, type Description, type Procedure } from "./Calls.ts"
import { QueryForm } from "./QueryForm.tsx"
import { describe, type Shape } from "./Shapes.ts"

interface Loaded {
  readonly description?: Description | undefined
  readonly problem?: RequestFailed
}

/**
 * Loads a machine's procedures from the leader. Loads them again when the machine's version
 * changes, and when the leader changes, because the new leader may run different code.
 */
const useDescription = ({ machine, version }: OwnMachine) => {
  const leader = useCluster().view?.leader
  const [loaded, set] = useState<Loaded>()
  const [attempt, setAttempt] = useState(0)
  useEffect(() => {
    const stop = new AbortController()
    describeMachine(machine).then(
      (description) => stop.signal.aborted || set({ description }),
      (error) => stop.signal.aborted || set((before) => ({ ...before, problem: toFailure(error) }))
    )
    return () => stop.abort()
  }, [machine, version, leader, attempt])
  return { loaded, retry: () => setAttempt(attempt + 1) }
}

const Type = ({ name, shape }: { readonly name: string; readonly shape: Shape | null }): VNode | null => {
  const lines = useMemo(() => shape === null ? [] : describe(shape), [shape])
  return lines.length === 0 ? null : (
    <Fact name={name}>
      {lines.map((line, i) => (
        <code key={line}>
          {i > 0 && <span class="muted">{" | "}</span>}
          <VisibleText text={line} />
        </code>
      ))}
    </Fact>
  )
}

const Entry = ({ machine, procedure }: { readonly machine: string; readonly procedure: Procedure }): VNode => {
  const { error, hasKey, kind, name, payload, role, success } = procedure
  const urls = memberUrls(useCluster().view?.servers)
  return (
    <li aria-label={name}>
      <div>
        <h3 class="jobs-line">
          <VisibleText text={name} />
        </h3>
        <span class={kind === "query" ? "badge running" : "badge"}>{kind}</span>
        <span class="badge muted">role {role}</span>
        {hasKey && <span class="badge muted">idempotency key</span>}
        <dl>
          <Type name="Payload" shape={payload} />
          <Type name="Result" shape={success} />
          <Type name="Errors" shape={error} />
        </dl>
      </div>
      <div class="fields">
        {kind === "query"
          ? <QueryForm machine={machine} query={procedure} />
          : <Command text={callLine(machine, procedure, urls)} />}
      </div>
    </li>
  )
}

export const Procedures = ({ machine }: { readonly machine: OwnMachine }): VNode => {
  const { loaded, retry } = useDescription(machine)
  const { description, problem } = loaded ?? {}
  const procedures = description?.procedures ?? []
  return (
    <section class="panel jobs machine" aria-labelledby="procedures-title">
      <div class="jobs-title">
        <h2 id="procedures-title">Procedures</h2>
        {problem !== undefined && <button type="button" onClick={retry}>Try again</button>}
      </div>
      <div role="status">
        {loaded === undefined
          ? <p class="muted">Loading…</p>
          : problem !== undefined
          ? <p class="notice jobs-line">The procedures can’t be read: {problem.reason}</p>
          : description === undefined && (
            <p class="muted">
              The leader describes no procedures of this machine. That needs a machine from <code>Machine.make</code>.
            </p>
          )}
      </div>
      {description !== undefined && (
        <ul class="machine-procedures">
          {(["query", "command"] as const).flatMap((kind) => procedures.filter((one) => one.kind === kind)).map(
            (procedure) => <Entry key={procedure.name} machine={description.name} procedure={procedure} />
          )}
        </ul>
      )}
    </section>
  )
}
