/** The page of one queue: its jobs by state, and buttons that act on the whole queue. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import type { JobState } from "../../../features/queue/JobQueue.ts"
import type { QueuedJobs, QueueView } from "../../../server/ui/jobs/Messages.ts"
import { counted, shellWord } from "../../../services/text/Wording.ts"
import { ActionButton, type Actions, ReadOnlyHint, ResultNotice, useActions } from "../parts/Actions.tsx"
import { ListProblem } from "../parts/ListProblem.tsx"
import { useCluster } from "../state/Cluster.ts"
import { memberUrls, withEndpoint } from "../state/Endpoint.ts"
import { usePolled, useServerTime } from "../state/Polling.ts"
import { json } from "../state/Requests.ts"
import { linkTo } from "../state/Route.ts"
import { AddJob } from "./AddJob.tsx"
import { AllButtons } from "./AllButtons.tsx"
import { FindJob } from "./FindJob.tsx"
import { Job, type PageProps } from "./Job.tsx"
import { copyOf, type Form } from "./JobForm.ts"
import { Pager } from "./Pager.tsx"
import { QueueSchedules } from "./QueueSchedules.tsx"
import { RemovalButtons } from "./RemovalButtons.tsx"
import { countText, keepHint, linkToQueue, type QueueRoute, states } from "./States.ts"

const PauseButton = (
  { actions, queue: { isPaused, name } }: { readonly queue: QueueView; readonly actions: Actions }
) => {
  const change = () =>
    actions.run(async () => {
      await json(`queues/${isPaused ? "resume" : "pause"}`, "POST", { queue: name })
      return isPaused ? `${name} goes on.` : `${name} is paused. No more jobs begin, and running ones go on.`
    })
  return (
    <ActionButton actions={actions} onClick={change}>{isPaused ? "Resume the queue" : "Pause the queue"}</ActionButton>
  )
}

const StateLinks = ({ name, queue, state }: {
  readonly name: string
  readonly queue: QueueView | undefined
  readonly state: JobState
}): VNode => (
  <nav class="jobs-states" aria-label="Jobs by state">
    {states.map((one) => (
      <a key={one.state} href={linkToQueue(name, one.state)} aria-current={one.state === state ? "page" : undefined}>
        <span>{one.title}</span>
        <strong class={queue !== undefined && queue[one.state] > 0 ? one.color : ""}>
          {queue === undefined ? "–" : countText(queue, one.state)}
        </strong>
      </a>
    ))}
  </nav>
)

const empty: Readonly<Record<JobState, string>> = {
  waiting: `No job waits. ${keepHint}`,
  running: "No job runs.",
  delayed: "No job is delayed, or waits for its next attempt.",
  failed: "No job has failed in all its attempts.",
  completed: `There are no records of done jobs. ${keepHint}`
}

/** Says why waiting jobs don't run. */
const Standstill = ({ queue }: { readonly queue: QueueView }): VNode | null => {
  const endpoint = withEndpoint("", memberUrls(useCluster().view?.servers))
  if (queue.isPaused) return <p class="notice">This queue is paused, so no more jobs begin.</p>
  if (queue.workers > 0 || queue.waiting + queue.delayed === 0) return null
  return (
    <p class="notice">
      No program works on this queue, so its jobs wait. Start one with{" "}
      <code>titan queue work {shellWord(queue.name)}{endpoint} -- COMMAND</code>.
    </p>
  )
}

export const QueueDetails = ({ route: { id, name, state } }: { readonly route: QueueRoute }): VNode => {
  const [after, setAfter] = useState<ReadonlyArray<string>>([])
  const parameters = new URLSearchParams({ queue: name, state })
  const last = after.at(-1)
  if (last !== undefined) parameters.set("after", last)
  const { aheadMs, data, problem, refresh } = usePolled<QueuedJobs>(`queues/jobs?${parameters}`)
  const [known, setKnown] = useState<QueueView>()
  if (data !== undefined && data.queue !== known) setKnown(data.queue)
  const nowMs = useServerTime(aheadMs)
  const actions = useActions(refresh)
  const [form, setForm] = useState<Form>()
  const page: PageProps = { queue: name, nowMs, actions, onCopy: (job) => setForm(copyOf(job)) }
  return (
    <section class="panel jobs" aria-labelledby="queue-title">
      <a href={linkTo("queues")}>← All queues</a>
      <div class="jobs-title">
        <h2 id="queue-title" class="jobs-name">{name}</h2>
        {known !== undefined && (
          <>
            <span class="muted">{counted(known.workers, "worker")}</span>
            <div class="actions">
              <ActionButton actions={actions} onClick={() => setForm({})}>Add a job</ActionButton>
              <PauseButton queue={known} actions={actions} />
              <RemovalButtons queue={known} actions={actions} />
            </div>
          </>
        )}
      </div>
      {known !== undefined && <Standstill queue={known} />}
      {known?.stuck !== undefined && (
        <p class="notice">
          The code of the workers does not fit the history of{" "}
          <a href={linkToQueue(name, "delayed")}>{counted(known.stuck, "stuck job")}</a>.
        </p>
      )}
      <StateLinks name={name} queue={known} state={state} />
      <ReadOnlyHint what="add, retry, pause or delete" />
      <ResultNotice result={actions.result} />
      {form !== undefined && (
        <AddJob
          queue={name}
          initial={form}
          actions={actions}
          onClose={() => setForm(undefined)}
        />
      )}
      <FindJob linked={id} {...page}>
        {known !== undefined && <AllButtons queue={known} state={state} actions={actions} />}
      </FindJob>
      <ListProblem problem={problem} hasData={data !== undefined} />
      {data?.jobs.length === 0 && <p class="empty">{last === undefined ? empty[state] : "No more jobs."}</p>}
      <ul class="jobs-list">{data?.jobs.map((job) => <Job key={job.id} job={job} {...page} />)}</ul>
      <Pager after={after} next={data?.next ?? null} onChange={setAfter} />
      <QueueSchedules queue={name} nowMs={nowMs} />
    </section>
  )
}
