/** The process of the steady-use test, whose heap holds nothing else. It sends its report to its parent. */
import { registerHooks } from 'node:module';
import { load } from './scaled-constants.js';

registerHooks({ load });
const { SteadyRun } = await import('./steady-run.js');
process.send?.(await new SteadyRun().run(), () => process.exit());
