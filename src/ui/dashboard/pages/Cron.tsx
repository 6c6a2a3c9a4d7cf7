/** The page "Scheduled jobs": the list of all jobs, or one job with its runs. */
import type { VNode } from "preact"
import { JobDetails } from "../cron/CronDetails.tsx"
import { JobList } from "../cron/CronList.tsx"
import { Permitted } from "../rights/Rights.tsx"
import { useRoute } from "../state/Route.ts"
import { scheduledJob } from "../state/TokenRights.ts"

export const Jobs = (): VNode => {
  const { rest } = useRoute()
  if (rest === "") return <JobList />
  return (
    <Permitted kind="scheduled job" target={scheduledJob(rest)}>
      <JobDetails key={rest} name={rest} />
    </Permitted>
  )
}
