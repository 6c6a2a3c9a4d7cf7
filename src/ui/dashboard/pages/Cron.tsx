/** The page "Scheduled jobs": the list of all jobs, or one job with its runs. */
import type { VNode } from "preact"
import { CronDetails } from "../cron/CronDetails.tsx"
import { CronList } from "../cron/CronList.tsx"
import { Permitted } from "../rights/Rights.tsx"
import { useRoute } from "../state/Route.ts"
import { scheduledJob } from "../state/TokenRights.ts"

export const Jobs = (): VNode => {
  const { rest } = useRoute()
  if (rest === "") return <CronList />
  return (
    <Permitted kind="scheduled job" target={scheduledJob(rest)}>
      <CronDetails key={rest} name={rest} />
    </Permitted>
  )
}
