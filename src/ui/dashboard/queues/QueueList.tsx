/** The list of all queues with the numbers of their jobs. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import type { Queues, QueueView } from "../../../server/ui/jobs/Messages.ts"
import { count } from "../overview/Numbers.ts"
import { ListProblem } from "../parts/ListProblem.tsx"
import { TryCommand } from "../parts/TryCommand.tsx"
import { useCluster } from "../state/Cluster.ts"
import { usePolled } from "../state/Polling.ts"
import { Pager } from "./Pager.tsx"
import { countText, keepHint, linkToQueue, states } from "./States.ts"

const Row = ({ queue }: { readonly queue: QueueView }): VNode => (
  <tr>
    <th scope="row">
      <a class="jobs-name" href={linkToQueue(queue.name)}>{queue.name}</a>{" "}
      {queue.isPaused && <span class="badge warn">paused</span>}
      {queue.stuck !== undefined && <span class="badge warn">{count(queue.stuck)} stuck</span>}
    </th>
    {states.map(({ color, state, title }) => (
      <td key={state} class="number" data-name={title}>
        <a class={queue[state] === 0 ? "muted" : color} href={linkToQueue(queue.name, state)}>
          {countText(queue, state)}
        </a>
      </td>
    ))}
    <td class="number" data-name="Workers">
      {queue.workers === 0 && queue.waiting > 0 ? <span class="warn">none</span> : count(queue.workers)}
    </td>
  </tr>
)

const NoQueues = (): VNode =>
  useCluster().limits !== undefined ?
    <p class="empty">There is no queue that your token may see.</p> :
    (
      <div class="empty">
        <h3>No queue has jobs or workers</h3>
        <p>A queue keeps jobs until a worker has done them. Try it in two terminals:</p>
        <TryCommand lines={[`titan queue add hello '{"to": "ada@example.org"}'`, "titan queue work hello -- cat"]} />
        <p>or in a program:</p>
        <code>titan.queue("emails").add(&#123; to: "ada@example.org" &#125;)</code>
      </div>
    )

export const QueueList = (): VNode => {
  const [after, setAfter] = useState<ReadonlyArray<string>>([])
  const last = after.at(-1)
  const { data, problem } = usePolled<Queues>(
    last === undefined ? "queues" : `queues?after=${encodeURIComponent(last)}`
  )
  return (
    <section class="panel jobs" aria-labelledby="queues-title">
      <h2 id="queues-title">Queues</h2>
      <ListProblem problem={problem} hasData={data !== undefined} />
      {data?.queues.length === 0 && last === undefined && <NoQueues />}
      {data !== undefined && data.queues.length > 0 && (
        <table class="jobs-table counts">
          <thead>
            <tr>
              <th scope="col">Queue</th>
              {states.map(({ state, title }) => <th key={state} scope="col" class="number">{title}</th>)}
              <th scope="col" class="number">Workers</th>
            </tr>
          </thead>
          <tbody>{data.queues.map((queue) => <Row key={queue.name} queue={queue} />)}</tbody>
        </table>
      )}
      {data !== undefined && <p class="muted jobs-hint">{keepHint}</p>}
      <Pager after={after} next={data?.next ?? null} onChange={setAfter} />
    </section>
  )
}
