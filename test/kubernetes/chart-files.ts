/** The paths of the Helm chart and of its generated files, and the digest that ties the plain manifest to the chart. */
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';

export const CHART_PATH = join(projectRoot(), 'configs/helm/concord');
export const MANIFEST_PATH = join(projectRoot(), 'configs/kubernetes.yaml');
export const RELEASED_MANIFEST_PATH = join(projectRoot(), 'test/released/9ab543ee-kubernetes.yaml');
export const ALERTS_PATH = join(projectRoot(), 'configs/prometheus/alerts.yml');
/** A copy, because Helm reads no file outside the chart, and npm packs no symbolic link. */
export const CHART_ALERTS_PATH = join(CHART_PATH, 'files/alerts.yml');

/** Returns the plain manifest for the output of `helm template`, which starts at its first `---` line. */
export function formatManifest(rendered: string): string {
  // Helm versions differ in the blank lines between documents.
  const documents = rendered.replace(/^(# Source: .*)?\n/gm, '');
  const templates = readdirSync(join(CHART_PATH, 'templates')).map((name) => `templates/${name}`);
  const digest = createHash('sha256').update(documents);
  for (const path of ['values.yaml', ...templates.sort()]) digest.update(readFileSync(join(CHART_PATH, path)));
  return `# Three nodes on Kubernetes: kubectl apply -f configs/kubernetes.yaml
# Requires cert-manager, the cluster domain cluster.local, and this release's image from configs/Dockerfile in a
# registry that Kubernetes can pull from. Before you apply it to an existing cluster, read node/docs/containers.md.
#
# \`npm run chart\` generates this file from the Helm chart in configs/helm/concord.
# Digest of the chart and of this file: ${digest.digest('hex').slice(0, 16)}
${documents}`;
}
