/** A collapsed table with each server's term and log indices, with all their digits. */
import type { VNode } from "preact"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { positionsOf } from "./LogScale.ts"

export const LogNumbers = ({ view }: { readonly view: ClusterView }): VNode => (
  <details>
    <summary>Complete numbers</summary>
    <div class="scroll">
      <table>
        <thead>
          <tr>
            {["Server", "Term", "Snapshot", "Applied", "Committed", "Last entry"].map((title, i) => (
              <th key={title} scope="col" class={i === 0 ? "" : "number"}>{title}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {view.servers.map(({ id, status }) => {
            const { applied, committed, last, snapshot } = status === null
              ? { snapshot: "–", applied: "–", committed: "–", last: "–" }
              : positionsOf(status)
            return (
              <tr key={id}>
                <th scope="row">{id}</th>
                {Object.entries({ term: status?.term ?? "–", snapshot, applied, committed, last }).map((
                  [name, value]
                ) => <td key={name} class="number mono">{value}</td>)}
              </tr>
            )
          })}
        </tbody>
      </table>
    </div>
  </details>
)
