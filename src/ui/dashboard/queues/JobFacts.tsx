/** All that is known about one job of a queue. */
import type { VNode } from "preact"
import { shownOptions } from "../../../features/queue/model/JobOptions.ts"
import { describeWorker } from "../../../features/queue/model/WorkerName.ts"
import type { QueuedJobView } from "../../../server/ui/jobs/Messages.ts"
import { Fact } from "../parts/Fact.tsx"
import { Time } from "../parts/Times.tsx"
import { formatJson } from "./Payload.ts"
import { hasOnlyId, states } from "./States.ts"

const attempts = ({ attempts, attemptsMax }: QueuedJobView): string =>
  attemptsMax === null || attemptsMax < attempts ? String(attempts) : `${attempts} of ${attemptsMax}`

const timeName = ({ attempts, state, terms }: QueuedJobView): string => {
  if (state === "delayed") return attempts > 0 && !terms?.suspended ? "Next attempt" : "Due"
  return state === "running" ? "Began" : "Ended"
}

export const Text = ({ name, text }: { readonly name: string; readonly text: string }): VNode => (
  <div class="jobs-wide">
    <dt>{name}</dt>
    <dd>
      <pre tabIndex={0} aria-label={name}>{text}</pre>
    </dd>
  </div>
)

/**
 * Shows a job's progress. A number from 0 to 1 is a fraction, and one up to 100 is a percentage.
 */
const Progress = ({ value }: { readonly value: unknown }): VNode => {
  if (typeof value !== "number" || value < 0 || value > 100) return <code>{JSON.stringify(value)}</code>
  const percent = Math.round(value <= 1 ? value * 100 : value)
  return (
    <span>
      <progress max={100} value={percent} aria-label="Progress" /> {percent} %
    </span>
  )
}

export const Worker = ({ worker }: Pick<QueuedJobView, "worker">): VNode =>
  worker === null
    ? <span class="jobs-worker warn">The worker is gone, so another one gets the job.</span>
    : <span class="jobs-worker">{describeWorker(worker)}</span>

export const JobFacts = ({ job, nowMs }: { readonly job: QueuedJobView; readonly nowMs: number }): VNode => (
  <dl class="jobs-facts">
    <Fact name="State">{states.find(({ state }) => state === job.state)?.title}</Fact>
    {hasOnlyId(job)
      ? <Fact name="Payload">Not kept. Only the id is, so that the job is not added again.</Fact>
      : <Fact name="Attempts">{attempts(job)}</Fact>}
    {job.atMs !== null && (
      <Fact name={timeName(job)}>
        <Time atMs={job.atMs} nowMs={nowMs} />
      </Fact>
    )}
    {job.state === "running" && (
      <Fact name="Worker">
        <Worker worker={job.worker} />
      </Fact>
    )}
    {shownOptions.filter((name) => job[name]).map((name) => (
      <Fact key={name} name={name.charAt(0).toUpperCase() + name.slice(1)}>{job[name]}</Fact>
    ))}
    {job.progress !== null && (
      <Fact name="Progress">
        <Progress value={job.progress} />
      </Fact>
    )}
    {job.stuck && <Fact name="Expected call">{job.stuck.expected}</Fact>}
    {job.stuck && <Fact name="Actual call">{job.stuck.actual}</Fact>}
    {job.error !== null && <Text name="Error" text={job.error} />}
    {job.payload !== null && <Text name="Payload" text={formatJson(job.payload)} />}
    {job.result !== null && <Text name="Result" text={formatJson(job.result)} />}
  </dl>
)
