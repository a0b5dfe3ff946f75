/** A BullMQ processor that runs in a child process. */
import type { SandboxedJob } from 'bullmq';

// biome-ignore lint/style/noDefaultExport: BullMQ calls the default export of a processor file.
export default async function processJob(job: SandboxedJob<{ value: number; text?: string }>) {
  await job.log('in the sandbox');
  await job.updateProgress(50);
  return { doubled: job.data.value * 2, pid: process.pid, text: job.data.text };
}
