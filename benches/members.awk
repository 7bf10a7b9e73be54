# Draws the lines of `benches/members.sh idle` as four charts. Lines of the simulator have the program `simulated`, and
# no CPU and memory.
#   awk -f benches/members.awk members.tsv >src/docs/members.svg
BEGIN {
    FS = "\t"
    split("links|idle CPU, % of a core|idle traffic, bytes/s|memory, MiB", titles, "|")
    split("before now simulated", programs, " ")
    split("all links (0.1.0)|links on need|the same, simulated: traffic without heartbeats and headers", legends, "|")
    split("#999999 #1f6fb2 #d9822b", colours, " ")
}

$2 + 0 > 0 {
    members[++rows] = $2
    program[rows] = $1
    for (chart = 1; chart <= 4; chart++) {
        value[rows, chart] = $(chart + 2)
        if ($(chart + 2) + 0 > most[chart]) most[chart] = $(chart + 2) + 0
    }
}

function x(chart, count) { return (chart - 1) * 240 + 55 + 165 * log(count / 3) / log(1000 / 3) }
function y(chart, number) { return 210 - 170 * number / most[chart] }
function text(left, top, anchor, colour, words) {
    printf "<text x=\"%d\" y=\"%d\" text-anchor=\"%s\" fill=\"%s\">%s</text>\n", left, top, anchor, colour, words
}

END {
    print "<svg width=\"960\" height=\"290\" viewBox=\"0 0 960 290\" xmlns=\"http://www.w3.org/2000/svg\" font-family=\"sans-serif\" font-size=\"12\">"
    print "<rect width=\"960\" height=\"290\" fill=\"white\"/>"
    ticks = split("3 10 30 100 1000", tick, " ")
    for (chart = 1; chart <= 4; chart++) {
        text(x(chart, 55), 22, "middle", "black", titles[chart])
        printf "<path d=\"M%d 40V210H%d\" fill=\"none\" stroke=\"black\"/>\n", x(chart, 3), x(chart, 1000)
        text(x(chart, 3) - 6, 44, "end", "black", most[chart])
        text(x(chart, 3) - 6, 212, "end", "black", 0)
        for (i = 1; i <= ticks; i++) text(x(chart, tick[i]), 226, "middle", "black", tick[i])
        text(x(chart, 55), 244, "middle", "black", "members")
        for (line = 1; line <= 3; line++) {
            points = ""
            for (row = 1; row <= rows; row++) {
                if (program[row] != programs[line] || value[row, chart] == "") continue
                left = x(chart, members[row])
                top = y(chart, value[row, chart])
                points = points sprintf("%d,%d ", left, top)
                printf "<circle cx=\"%d\" cy=\"%d\" r=\"3\" fill=\"%s\"/>\n", left, top, colours[line]
            }
            printf "<polyline points=\"%s\" fill=\"none\" stroke=\"%s\" stroke-width=\"2\"/>\n", points, colours[line]
        }
    }
    for (line = 1; line <= 3; line++) text(line * 200 - 145, 275, "start", colours[line], legends[line])
    print "</svg>"
}
