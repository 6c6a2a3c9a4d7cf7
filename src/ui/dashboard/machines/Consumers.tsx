/** The table of a state machine's consumers, which are the handlers that process its events. */
import type { VNode } from "preact"
import { problems } from "../../../server/health/Problems.ts"
import type { ConsumerStatus } from "../../../services/status/OwnMachine.ts"
import { byteSize, counted } from "../../../services/text/Wording.ts"
import { VisibleText } from "../keys/KeyText.tsx"
import { count } from "../overview/Numbers.ts"
import { ErrorText } from "../parts/ErrorText.tsx"
import { TableHead } from "../parts/TableHead.tsx"

const levelOf = (share: number): string | undefined =>
  share >= problems.consumerFull.threshold ? "fail" : share > problems.consumerBehind.threshold ? "warn" : undefined

const Row = ({ backlog, backlogBytes, backlogBytesMax, error, failures = 0, name }: ConsumerStatus): VNode => (
  <tr>
    <th scope="row" class="jobs-line">
      <VisibleText text={name} />
    </th>
    <td data-name="Backlog" class={levelOf(backlogBytes / backlogBytesMax)}>
      {counted(backlog, "event")}, {byteSize(backlogBytes)} of {byteSize(backlogBytesMax)}
    </td>
    <td data-name="Failures" class={failures > 0 ? "fail" : undefined}>{count(failures)}</td>
    <td data-name="Last error">{error === undefined ? "–" : <ErrorText text={error} />}</td>
  </tr>
)

export const Consumers = ({ consumers }: { readonly consumers: ReadonlyArray<ConsumerStatus> }): VNode => (
  <section class="panel jobs machine" aria-labelledby="consumers-title">
    <div class="jobs-title">
      <h2 id="consumers-title">Consumers</h2>
    </div>
    {consumers.length === 0 ? <p class="muted">This machine has no consumers.</p> : (
      <table class="jobs-table">
        <TableHead titles={["Consumer", "Backlog", "Failures", "Last error"]} />
        <tbody>{consumers.map((consumer) => <Row key={consumer.name} {...consumer} />)}</tbody>
      </table>
    )}
  </section>
)
