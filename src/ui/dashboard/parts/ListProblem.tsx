/** Says why a list is missing or outdated. */
import type { VNode } from "preact"
import type { RequestFailed } from "../state/Requests.ts"

export const ListProblem = ({ hasData, problem }: {
  readonly problem: RequestFailed | undefined
  readonly hasData: boolean
}): VNode => (
  <div role="status">
    {problem === undefined
      ? !hasData && <p class="muted">Loading…</p>
      : problem.status === 403
      ? <p class="notice">The server refuses to show this: {problem.reason}.</p>
      : (
        <p class="notice">
          {hasData ? "This list may be outdated, because the last request has failed: " : "This list can’t be read: "}
          {problem.message}. Trying again…
        </p>
      )}
  </div>
)
