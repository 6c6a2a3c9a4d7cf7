/** The history of a job's steps, one page at a time, and what the job is waiting for. */
import type { VNode } from "preact"
import { stateInWords } from "../../../features/queue/model/JobStepWords.ts"
import type { JobActivity, StepView } from "../../../server/ui/jobs/Messages.ts"
import { count } from "../overview/Numbers.ts"
import { Time } from "../parts/Times.tsx"

const colorOf = ({ isRetried, state }: StepView): string => {
  if (state === "finished") return "muted"
  return state === "failed" && isRetried !== true ? "fail" : "warn"
}

const Step = ({ nowMs, step }: { readonly step: StepView; readonly nowMs: number }): VNode => (
  <li>
    <span class="mono">{step.name}</span>
    <span class={colorOf(step)}>{step.kind}, {stateInWords(step)}</span>
    <span>{step.atMs !== null && <Time atMs={step.atMs} nowMs={nowMs} />}</span>
    {step.result !== null && <code>{step.result}</code>}
    {step.error !== undefined && <code class="fail">{step.error.name}: {step.error.message}</code>}
  </li>
)

interface Props {
  readonly activity: JobActivity
  readonly nowMs: number
  /** Loads the page that begins at step `from`, or the latest steps if `from` is `undefined`. */
  readonly onPage: (from: number | undefined) => void
}

const Pages = ({ activity: { stepCount, steps, stepsFrom }, onPage }: Props): VNode => {
  const end = stepsFrom + steps.length
  return (
    <nav class="actions jobs-pager" aria-label="Pages of the history">
      <button type="button" disabled={stepsFrom === 0} onClick={() => onPage(0)}>First</button>
      <button type="button" disabled={stepsFrom === 0} onClick={() => onPage(Math.max(0, stepsFrom - steps.length))}>
        Earlier
      </button>
      <span class="muted">{count(stepsFrom + 1)} to {count(end)} of {count(stepCount)}</span>
      <button type="button" disabled={end === stepCount} onClick={() => onPage(end)}>Later</button>
      <button type="button" disabled={end === stepCount} onClick={() => onPage(undefined)}>Latest</button>
    </nav>
  )
}

export const JobHistory = (props: Props): VNode => {
  const { stepCount, steps, stepsFrom, waitsFor } = props.activity
  return (
    <>
      {waitsFor !== null && (
        <div class="jobs-wide">
          <dt>Waits for</dt>
          <dd class="jobs-line">{waitsFor}</dd>
        </div>
      )}
      <div class="jobs-wide">
        <dt>Steps</dt>
        <dd>
          <ol class="jobs-steps" start={stepsFrom + 1} tabIndex={0} aria-label="Steps">
            {steps.map((step, i) => <Step key={stepsFrom + i} step={step} nowMs={props.nowMs} />)}
          </ol>
          {stepCount > steps.length && <Pages {...props} />}
        </dd>
      </div>
    </>
  )
}
