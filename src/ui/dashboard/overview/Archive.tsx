/**
 * Shows how far the archive, the continuous backup of the log, lags behind the cluster. A cluster
 * without an archive has no such panel.
 */
import type { VNode } from "preact"
import * as ArchiveProgress from "../../../server/health/ArchiveProgress.ts"
import { answeredStatuses } from "../../../server/health/ClusterHealth.ts"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { wholeDuration } from "../../../services/text/Wording.ts"
import { toAnswers } from "./Answers.ts"

export const Archive = ({ view }: { readonly view: ClusterView }): VNode => (
  <>
    {ArchiveProgress.measure(answeredStatuses(toAnswers(view))).map(({ index, lagMs, location }) => (
      <section key={location} class="panel archive">
        <h2>Archive</h2>
        {location !== undefined && <p class="muted">{location}</p>}
        <dl>
          <div>
            <dt>Lag</dt>
            <dd>{lagMs < 1000 ? "under 1 s" : wholeDuration(lagMs)}</dd>
          </div>
          <div>
            <dt>Can restore up to revision</dt>
            <dd>{index ?? "–"}</dd>
          </div>
        </dl>
      </section>
    ))}
  </>
)
