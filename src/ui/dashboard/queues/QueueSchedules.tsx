/** The schedules that add jobs to a queue. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import type { QueueSchedules as Schedules, QueueScheduleView } from "../../../server/ui/jobs/Messages.ts"
import { Schedule } from "../cron/RunStatus.tsx"
import { ListProblem } from "../parts/ListProblem.tsx"
import { TableHead } from "../parts/TableHead.tsx"
import { Time } from "../parts/Times.tsx"
import { usePolled } from "../state/Polling.ts"
import { Pager } from "./Pager.tsx"

const Row = ({ nowMs, schedule }: { readonly schedule: QueueScheduleView; readonly nowMs: number }): VNode => (
  <tr>
    <th scope="row" class="jobs-name">{schedule.name}</th>
    <td data-name="Schedule">
      <Schedule job={schedule} />
    </td>
    <td data-name="Next job">{schedule.nextMs === null ? "never" : <Time atMs={schedule.nextMs} nowMs={nowMs} />}</td>
    <td data-name="Payload" class="mono jobs-line">{schedule.payload}</td>
  </tr>
)

export const QueueSchedules = ({ nowMs, queue }: { readonly queue: string; readonly nowMs: number }): VNode | null => {
  const [after, setAfter] = useState<ReadonlyArray<string>>([])
  const parameters = new URLSearchParams({ queue })
  const last = after.at(-1)
  if (last !== undefined) parameters.set("after", last)
  const { data, problem } = usePolled<Schedules>(`queues/schedules?${parameters}`)
  if (last === undefined && !data?.schedules.length) return null
  return (
    <>
      <h3 id="schedules-title">Schedules</h3>
      <ListProblem problem={problem} hasData={data !== undefined} />
      <table class="jobs-table" aria-labelledby="schedules-title">
        <TableHead titles={["Name", "Schedule", "Next job", "Payload"]} />
        <tbody>{data?.schedules.map((one) => <Row key={one.name} schedule={one} nowMs={nowMs} />)}</tbody>
      </table>
      <Pager after={after} next={data?.next ?? null} onChange={setAfter} />
    </>
  )
}
