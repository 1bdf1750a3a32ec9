// The service chart: replicas on the left axis, the first signal on the right, and a line for each release, action or drift.
(() => {
  const COUNTS = ["ready", "replicas"];
  const LABEL_PX = 16; // a mark's line begins below the row of labels
  const target = document.getElementById("plot");
  const colour = (name) => () => getComputedStyle(target).getPropertyValue(name);
  const axis = { stroke: colour("--soft"), grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false } };
  const fromZero = { range: (_, low, high) => [0, (high || 1) * 1.3] };
  const size = () => ({ width: target.clientWidth, height: 200 });
  let plot, marks, drawnSignals;

  function drawMarks({ ctx, bbox, valToPos }) {
    ctx.save();
    ctx.fillStyle = ctx.strokeStyle = colour("--warn")();
    ctx.textAlign = "right";
    ctx.textBaseline = "top";
    ctx.lineWidth = devicePixelRatio;
    ctx.setLineDash([4, 4]);
    let free = Infinity; // labels that would overlap are left out
    for (const [at, label] of marks.sort().reverse()) {
      const x = valToPos(Date.parse(at) / 1000, "x", true);
      if (x < bbox.left) continue;
      ctx.stroke(new Path2D(`M${x} ${bbox.top + LABEL_PX * devicePixelRatio}V${bbox.top + bbox.height}`));
      if (x > free) continue;
      ctx.fillText(label, Math.max(x, bbox.left + ctx.measureText(label).width), bbox.top);
      free = x - ctx.measureText(label).width - 8;
    }
    ctx.restore();
  }

  // Without a pointer on the chart, the legend shows the latest values.
  function showLatest(chart) {
    if (chart.cursor.idx == null) chart.setLegend({ idx: chart.data[0].length - 1 }, false);
  }

  function options(signals) {
    const steps = {
      paths: uPlot.paths.stepped({ align: 1 }),
      width: 2,
      points: { show: ({ data: [times] }) => times.length === 1 },
    };
    const line = (label, index) => ({
      ...steps,
      label,
      scale: `signal${index}`,
      stroke: colour(index ? "--bad" : "--link"),
    });
    return {
      ...size(),
      hooks: { draw: [drawMarks, showLatest], setCursor: [showLatest] },
      cursor: { drag: { x: false } },
      scales: {
        x: { range: ({ data: [times] }) => [Math.min(times[0], times.at(-1) - 60), times.at(-1) + 1] },
        y: fromZero,
        signal0: fromZero,
      },
      axes: [
        {
          ...axis,
          space: 90,
          size: 30,
          values: (_, ticks, __, ___, step) =>
            ticks.map((at) => new Date(at * 1000).toTimeString().slice(0, step < 60 ? 8 : 5)),
        },
        { ...axis, size: 36, incrs: [1, 2, 5, 10, 50, 100, 1000, 10000] },
        {
          ...axis,
          show: signals.length > 0,
          scale: "signal0",
          side: 1,
          stroke: colour("--link"),
          grid: { show: false },
          values: (_, ticks) => ticks.map((tick) => tick.toLocaleString("en", { notation: "compact" })),
        },
      ],
      series: [
        { label: "time", value: (_, at) => (at == null ? "" : clockTime(new Date(at * 1000), "exact")) },
        { ...steps, label: "ready", stroke: colour("--good"), fill: colour("--good-ground") },
        { ...steps, label: "replicas", stroke: colour("--soft"), dash: [6, 4] },
        ...signals.map(line),
      ],
    };
  }

  function draw() {
    const chart = JSON.parse(document.getElementById("chart").dataset.chart);
    const signals = Object.keys(chart.series).filter((name) => !COUNTS.includes(name));
    // uPlot begins a gap at the last point with a value, so each gap needs such a point just before it.
    const instants = ([at, value]) => (value == null ? [at - 0.01, at] : [at]);
    const times = [...new Set(Object.values(chart.series).flat().flatMap(instants))].sort((a, b) => a - b);
    const aligned = (samples) => {
      // a value lasts until the next sample of its series
      let next = 0;
      return times.map((at) => {
        while (next < samples.length && samples[next][0] <= at) next++;
        return samples[next - 1]?.[1] ?? null;
      });
    };
    const data = [times, ...[...COUNTS, ...signals].map((name) => aligned(chart.series[name]))];
    marks = chart.marks;
    if (drawnSignals === signals.join()) return plot.setData(data);
    plot?.destroy();
    drawnSignals = signals.join();
    plot = new uPlot(options(signals), data, target);
  }

  draw();
  document.addEventListener("updated", draw);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
    drawnSignals = null;
    draw();
  });
  addEventListener("resize", () => plot.setSize(size()));
})();
