/** Tests that the limits and memory settings which the manual prints are those of the code. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { ConnectionSlots } from '../../../node/network/connection-slots.js';
import { FAST_GROWTH_GARBAGE_BYTES } from '../../../node/process/runtime/heap.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { shardCapacityOf } from '../../../node/services/queues/core/limits.js';
import { ScaledLimits } from '../../../node/state-machine/scaled-limits.js';
import { type BufferLimits, fitBufferLimits } from '../../../protocol/config/buffer-limits.js';
import { fitConnections, fitMemorySettings, memoryNeededFor } from '../../../protocol/config/memory-settings.js';
import { formatQuantity } from '../../../protocol/config/quantity.js';
import { SHARDS_DEFAULT } from '../../../protocol/schema/shards.js';
import { projectRoot } from '../../mutations/project-files.js';

const MIB = 1 << 20;
const readPage = (path: string) => readFileSync(join(projectRoot(), path), 'utf8').replace(/\s+/g, ' ');
const count = (value: number) => value.toLocaleString('en-US');
const size = (bytes: number) => formatQuantity(bytes, 'bytes').replace(/^\d+/, '$& ');
const row = (...cells: string[]) => `| ${cells.join(' | ')} |`;

function limitsWith(shards: number): ScaledLimits['queue'] {
  const limits = new ScaledLimits(shards);
  limits.setRulesVersion(NEWEST_ENTRY_VERSION);
  return limits.queue;
}

describe('sizing figures in the manual', () => {
  const page = readPage('node/docs/sizing.md');

  it('give the limits of one prefix for each number of shards', () => {
    const columns = [1, SHARDS_DEFAULT, 8, 16, 32].map(limitsWith);
    const rows: Record<string, (limits: ScaledLimits['queue']) => string> = {
      'Unfinished jobs': (limits) => count(shardCapacityOf(limits).messages),
      'Bodies of unfinished jobs': (limits) => size(shardCapacityOf(limits).bytes),
      'Per-job data, such as options and logs': (limits) => size(limits.job_data_bytes_max),
      'Completed jobs': (limits) => count(limits.completed_jobs_max),
      'Bodies and results of completed jobs': (limits) => size(limits.completed_bytes_max),
      Queues: (limits) => count(limits.queues_max),
      Schedules: (limits) => count(limits.schedules_max),
    };
    for (const [name, cell] of Object.entries(rows)) expect(page).to.include(row(name, ...columns.map(cell)));
  });

  it('allow each backlog the memory of a busy node plus its index', () => {
    const busyNode = memoryNeededFor(fitMemorySettings({ memory_budget: null, cache_bytes: null }, Infinity));
    const bytesPerJob = Number(/about (\d+) bytes per message/.exec(page)?.[1]);
    const rows = [...page.matchAll(/\| ([\d,]+) jobs of (?:[^|]+\| ){3}([\d,]+) MiB/g)];
    expect(rows).to.not.be.empty;
    for (const [, jobs = '', memory] of rows)
      expect(memory).to.equal(count(Math.ceil((busyNode + Number(jobs.replaceAll(',', '')) * bytesPerJob) / MIB)));
  });

  it('give the size of each buffer under each memory limit', () => {
    const columns = [300, 1024, 1600, 2464].map((mib) => {
      const settings = fitMemorySettings({ memory_budget: null, cache_bytes: null }, mib * MIB);
      return fitBufferLimits(settings, mib * MIB - FAST_GROWTH_GARBAGE_BYTES);
    });
    const rows: Record<keyof BufferLimits, string> = {
      request_bytes_max: 'Requests in flight',
      slow_frame_bytes_max: 'Requests that arrive slowly',
      uncommitted_bytes_max: 'Uncommitted log entries, per Raft group',
      output_bytes_max: 'Unsent responses',
      retained_bytes_max: 'Cache values that wait for a slow reader',
      write_outcome_bytes_max: 'Outcomes of cache writes, kept for retries',
      cache_backup_bytes_max: "Backups of other nodes' unflushed cache writes",
      peer_chunk_bytes_max: 'Queued file chunks, per other node',
    };
    for (const [name, title] of Object.entries(rows))
      expect(page).to.include(row(title, ...columns.map((limits) => size(limits[name as keyof BufferLimits]))));
  });

  it('give the number of clients for each size of memory', () => {
    for (const memory of [512 * MIB, 1024 * MIB, 2048 * MIB, 4096 * MIB]) {
      const slots = new ConnectionSlots({ id: 'n1', connections: fitConnections(memory) }, undefined, () => 2);
      const { clients_max, userConnections_max } = slots;
      const cells = [clients_max, userConnections_max, Math.floor(userConnections_max / 4)].map(count);
      expect(page).to.include(row(size(memory), ...cells));
    }
  });

  it('give the default settings under each memory limit', () => {
    const defaultsUnder = (limit: number) => fitMemorySettings({ memory_budget: null, cache_bytes: null }, limit);
    for (const limit of [300 * MIB, 400 * MIB, 512 * MIB, memoryNeededFor(defaultsUnder(Infinity))]) {
      const { memory_budget, cache_bytes } = defaultsUnder(limit);
      expect(page).to.include(`${size(limit)} ${row(size(memory_budget), size(cache_bytes))}`);
    }
  });
});
