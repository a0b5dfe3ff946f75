/**
 * Tests that the data directories of the latest release still load and serve their contents. The other fixtures in
 * `test/released` are in `release-compatibility.ci.test.ts`.
 */
import { useArchivedCluster } from '../support/released/clusters.js';
import { testArchiveOfRelease060 } from '../support/released/contents-0.6.0.js';

describe('the data directories of release 0.6.0', () => {
  testArchiveOfRelease060(useArchivedCluster('49d5bfd0'));
});
