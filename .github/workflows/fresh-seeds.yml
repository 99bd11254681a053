# CI runs fixed seeds. This workflow looks for new bugs with seeds that have not run before. Each
# step prints the `--first-seed` flag that repeats it.
name: Fresh seeds

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  fresh-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          cache: npm
      - run: npm ci --ignore-scripts
      - name: Simulator
        run: npm run test:sweep
      - name: Property tests, the request fuzzer and faults of real processes
        if: ${{ !cancelled() }}
        run: npm test -- src/ quick/simulator faults/chaos durability/kills fuzz/requests --seeds 200 --first-seed random
      - name: The simulation suite at full length
        if: ${{ !cancelled() }}
        run: npm test -- --suite simulation --seeds 200 --first-seed random
