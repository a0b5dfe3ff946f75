/** What a node reports about the copies of files: in its status, its metrics and its readiness. */
import { assessFiles, type FileSafety } from '../../../protocol/schema/file-safety.js';
import type { NodeFiles } from '../../files/node-files.js';
import type { MetricsRegistry } from './metrics.js';
import type { StatusSources } from './node-status.js';

type FileSources = Pick<StatusSources, 'options' | 'groups' | 'network' | 'files'>;

/** Returns why the node is not ready because of its files, or null. */
export function describeFileBacklog(sources: FileSources): string | null {
  const { startupTask, missingAmount } = sources.files.sync;
  if (startupTask === null) return null;
  if (startupTask === 'checking') return 'the node is checking which files it has';
  // No other node could serve such a file.
  if ((assessOwnView(sources)?.findLastCopies(sources.options.id).files ?? 0) > 0) return null;
  return `the node is fetching files (versions left: ${missingAmount.versions}, bytes left: ${missingAmount.bytes})`;
}

export function addFileMetrics(metrics: MetricsRegistry, sources: FileSources): void {
  addChunkMetrics(metrics, sources.files);
  metrics.addDynamic('files_lost', () => toSeries(assessOwnView(sources)?.lost));
  metrics.addDynamic('file_copies_to_spare', () => {
    const safety = assessOwnView(sources);
    return toSeries(safety && Math.min(safety.marginLeft.nodes, sources.network.peers.connected().length));
  });
}

function addChunkMetrics(metrics: MetricsRegistry, files: NodeFiles): void {
  metrics.add('file_chunks', {}, () => files.store.chunkCount);
  metrics.add('file_chunk_bytes', {}, () => files.store.totalBytes);
  metrics.add('file_versions_missing', {}, () => files.sync.missingCount);
  metrics.add('file_missing_bytes', {}, () => files.sync.missingAmount.bytes);
  metrics.add('file_chunks_fetched_total', {}, () => files.counts.fetched);
  metrics.add('file_fetched_bytes_total', {}, () => files.counts.fetched_bytes);
  metrics.add('file_chunks_damaged_total', {}, () => files.counts.damaged);
  metrics.add('file_erasure_pending_seconds', {}, () => files.eraser.pending_ms / 1000);
  metrics.add('file_chunks_removed_total', {}, () => files.counts.removed);
}

const toSeries = (value: number | undefined) => (value === undefined ? [] : [[{}, value] as const]);

/** Returns undefined while the node has no census. */
function assessOwnView({ options, groups, network, files }: FileSources): FileSafety | undefined {
  const { census, confirmed } = files.copies;
  if (census === null) return undefined;
  const members = [...groups.clusterMap.members()].map(({ id }) =>
    id === options.id
      ? { id, isUp: true, isReliable: confirmed }
      : { id, isUp: network.peers.isUp(id), isReliable: true },
  );
  return assessFiles(census, members, groups.clusterMap.zoneOf);
}
