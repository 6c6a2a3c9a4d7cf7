/** Finds a job by its id, in any state. */
import type { ComponentChildren, VNode } from "preact"
import { useEffect, useRef, useState } from "preact/hooks"
import type { QueuedJobView } from "../../../server/ui/jobs/Messages.ts"
import { toFailure } from "../state/Requests.ts"
import { Job, type PageProps, requestJob } from "./Job.tsx"

interface Search {
  readonly job?: QueuedJobView
  readonly problem?: string
}

/**
 * The search field and its result. `children` are shown beside the field. `linked` is a job id from
 * the page's URL, which is looked up at once.
 */
export const FindJob = (
  { children, linked, ...page }: PageProps & {
    readonly linked: string | undefined
    readonly children: ComponentChildren
  }
): VNode => {
  const { actions, queue } = page
  const [id, setId] = useState(linked ?? "")
  const [found, set] = useState<Search>({})
  /** Identifies the latest search, so that late answers to earlier ones are ignored. */
  const latest = useRef({})
  const show = (search: Search) => {
    latest.current = search
    set(search)
  }
  const find = (wanted: string) => {
    const search = latest.current = {}
    const showIfLatest = (result: Search) => latest.current === search && show(result)
    void requestJob(queue, wanted).then((job) => showIfLatest({ job }), (error) => {
      const { message, tag } = toFailure(error)
      showIfLatest({ problem: tag === "JobNotFound" ? `There is no job ${wanted}, or its record is gone.` : message })
    })
  }
  useEffect(() => {
    if (linked !== undefined) find(linked)
  }, [])
  const shownId = found.job?.id
  // Look the job up again after an action, which may have changed its state.
  useEffect(() => {
    if (!actions.isBusy && shownId !== undefined) find(shownId)
  }, [actions.isBusy])
  return (
    <>
      <div class="jobs-tools">
        <form
          class="jobs-find"
          role="search"
          onSubmit={(event) => {
            event.preventDefault()
            if (id !== "") find(id)
          }}
        >
          <input
            type="search"
            aria-label="Id of a job"
            placeholder="Find a job by its id"
            value={id}
            onInput={({ currentTarget }) => {
              setId(currentTarget.value)
              show({})
            }}
          />
          <button>Find</button>
        </form>
        {children}
      </div>
      <div role="status">
        {found.problem !== undefined && <p class="notice">{found.problem}</p>}
        {found.job !== undefined && (
          <ul class="jobs-list jobs-found">
            <Job isOpen job={found.job} {...page} />
          </ul>
        )}
      </div>
    </>
  )
}
