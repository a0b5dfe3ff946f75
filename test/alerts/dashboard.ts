/** Runs the queries of the Grafana dashboard against Prometheus, as Grafana would. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';
import type { Prometheus } from './prometheus.js';

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

/** Titles of the dashboard panels that have no data while the cluster is healthy. */
const PANELS_ALLOWED_EMPTY = ['Peer connections lost', 'Failed deliveries', 'Age of the last backup'];

/** Returns one message for each dashboard query that Prometheus rejects or that unexpectedly matches no series. */
export async function checkDashboardQueries(prometheus: Prometheus): Promise<string[]> {
  const { panels } = JSON.parse(readFileSync(join(projectRoot(), 'configs/grafana/concord.json'), 'utf8')) as {
    panels: Panel[];
  };
  const problems: string[] = [];
  for (const { title, targets = [] } of panels)
    for (const { expr } of targets) {
      const query = expr.replaceAll('$cluster', '.*').replaceAll('$__rate_interval', '1m');
      const countOrError = await prometheus.countSeries(query).catch((error: Error) => error.message);
      if (typeof countOrError === 'string') problems.push(`${title}: ${countOrError}`);
      else if (countOrError === 0 && !PANELS_ALLOWED_EMPTY.includes(title))
        problems.push(`${title}: no series for ${query}`);
    }
  return problems;
}
