/** Tests the files that are generated from the Helm chart, without Helm. The suite `kubernetes` runs them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse, parseAllDocuments } from 'yaml';
import { SETTINGS } from '../../../protocol/config/settings.js';
import { createGatewayCommand } from '../../../tui/gateway/options.js';
import type { Labels, Pod, Resource } from '../../kubernetes/api-objects.js';
import {
  ALERTS_PATH,
  CHART_ALERTS_PATH,
  CHART_PATH,
  formatManifest,
  MANIFEST_PATH,
  RELEASED_MANIFEST_PATH,
} from '../../kubernetes/chart-files.js';
import { projectRoot } from '../../mutations/project-files.js';

const read = (path: string) => readFileSync(path, 'utf8');
const readResources = (path: string) => parseAllDocuments(read(path)).map((document) => document.toJS() as Resource);

function specOf<Spec = Resource['spec']>(resources: readonly Resource[], kind: string, name = 'concord'): Spec {
  const resource = resources.find((other) => other.kind === kind && other.metadata.name === name);
  if (resource === undefined) throw new Error(`the manifest has no ${kind} ${name}`);
  return resource.spec as Spec;
}

describe('the Helm chart', () => {
  it('has the current alert rules', () => {
    expect(read(CHART_ALERTS_PATH) === read(ALERTS_PATH), 'run `npm run chart`').to.equal(true);
  });

  it('accepts every node setting that neither the chart nor the image sets', () => {
    const { settings } = JSON.parse(read(join(CHART_PATH, 'values.schema.json'))).properties;
    const fromImage = Object.keys(parse(read(join(projectRoot(), 'configs/container.yaml'))));
    const excluded = [...fromImage, 'id', 'advertise', 'peers', 'join', 'zone', 'from', 'insecure'];
    const expected = Object.keys(SETTINGS).filter((name) => !excluded.includes(name));
    expect(settings.propertyNames.enum, 'the settings in values.schema.json').to.have.members(expected);
  });

  it('has a schema for every value of the gateway, which is off by default', () => {
    const { gateway } = parse(read(join(CHART_PATH, 'values.yaml')));
    const schema = JSON.parse(read(join(CHART_PATH, 'values.schema.json'))).properties.gateway;
    expect(schema.properties).to.have.all.keys(Object.keys(gateway));
    expect(gateway).to.include({ enabled: false, insecure: false });
  });

  it('passes only options that the gateway has', () => {
    const passed = read(join(CHART_PATH, 'templates/gateway.yaml')).match(/(?<=- )--[a-z-]+/g) ?? [];
    expect(passed).to.include('--listen');
    expect(createGatewayCommand().options.map(({ long }) => long)).to.include.members(passed);
  });
});

describe('the Kubernetes manifest', () => {
  const [current, released] = [readResources(MANIFEST_PATH), readResources(RELEASED_MANIFEST_PATH)];
  const podOf = (resources: readonly Resource[]) => specOf<{ template: Pod }>(resources, 'StatefulSet').template;
  const variableOf = (pod: Pod, name: string) => pod.spec.containers[0].env.find((other) => other.name === name);
  const pod = podOf(current);

  it('was generated from the current chart, and not edited', () => {
    const manifest = read(MANIFEST_PATH);
    expect(formatManifest(manifest.slice(manifest.indexOf('---\n'))), 'run `npm run chart`').to.equal(manifest);
  });

  it('keeps the immutable fields of the StatefulSet of release 0.3.0', () => {
    const withoutTemplate = (resources: readonly Resource[]) => ({ ...specOf(resources, 'StatefulSet'), template: 0 });
    expect(withoutTemplate(current)).to.deep.equal(withoutTemplate(released));
  });

  it('keeps the CA, the certificate and the headless Service of release 0.3.0', () => {
    const kept = released.filter(({ kind }) => ['Issuer', 'Certificate', 'Service'].includes(kind));
    expect(kept).to.have.lengthOf(5);
    for (const { kind, metadata, spec } of kept) expect(specOf(current, kind, metadata.name)).to.deep.equal(spec);
  });

  it('keeps the volumes, the user and the node IDs of release 0.3.0', () => {
    const describePod = (template: Pod) => ({
      volumes: template.spec.volumes,
      mounts: template.spec.containers[0].volumeMounts,
      securityContext: template.spec.securityContext,
      id: variableOf(template, 'CONCORD_NODE_ID'),
      initialMembers: variableOf(template, 'CONCORD_NODE_PEERS')?.value?.replace(/=[^,]*/g, ''),
    });
    expect(describePod(pod)).to.deep.equal(describePod(podOf(released)));
  });

  it('depends on a quorum only in the readiness probe', () => {
    const { startupProbe, livenessProbe, readinessProbe } = pod.spec.containers[0];
    const paths = [startupProbe, livenessProbe, readinessProbe].map((probe) => probe?.httpGet.path);
    expect(paths).to.deep.equal(['/healthz', '/healthz', '/readyz/quorum']);
  });

  it('advertises fully qualified names in the namespace that it is applied to', () => {
    expect(variableOf(pod, 'CONCORD_NODE_ADVERTISE')?.value).to.equal(
      '$(CONCORD_NODE_ID).concord.$(POD_NAMESPACE).svc.cluster.local:7101',
    );
    expect(read(MANIFEST_PATH)).not.to.match(/\bnamespace:/);
  });

  it('routes clients only to ready nodes', () => {
    const service = specOf<{ selector: Labels }>(current, 'Service', 'concord-client');
    expect(pod.metadata.labels).to.include(service.selector);
    expect(service).not.to.have.property('publishNotReadyAddresses');
  });

  it('allows one eviction at a time, also of pods that are not ready', () => {
    expect(specOf(current, 'PodDisruptionBudget')).to.deep.equal({
      ...specOf(released, 'PodDisruptionBudget'),
      unhealthyPodEvictionPolicy: 'IfHealthyBudget',
    });
  });
});
