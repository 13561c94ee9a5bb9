"""Helpers shared by all panels and dashboards: data source, job and instance, units, legends."""

SOURCE = {"type": "prometheus", "uid": "${datasource}"}
# Part of every selector, so that one Grafana can serve several clusters.
ALL = 'job="$job", instance=~"$instance"'
# Thresholds for values that should be 0.
NONE = [("green", None), ("red", 1)]
# For counts that must not be 0. More than that need not be enough, so it is not green.
SOME = [("red", None), ("text", 1)]


def series(name, labels=""):
    return f"{name}{{{ALL}{', ' + labels if labels else ''}}}"


def rate(name, labels=""):
    return f"rate({series(name, labels)}[$__rate_interval])"


def increase(name, labels=""):
    return f"increase({series(name, labels)}[$__rate_interval])"


def quantile(q, name, by="", labels=""):
    by = f"{by}, le" if by else "le"
    return f"histogram_quantile({q}, sum by ({by}) ({rate(name + '_bucket', labels)}))"


def panel(title, description, unit, targets, kind="timeseries", size=(8, 8), **more):
    defaults = {"unit": unit}
    for key in ("min", "max", "decimals"):
        if key in more:
            defaults[key] = more.pop(key)
    steps = more.pop("steps", None)
    if steps:
        colours = [{"color": colour, "value": value} for colour, value in steps]
        defaults["thresholds"] = {"mode": "absolute", "steps": colours}
    if kind == "timeseries":
        defaults["custom"] = {"fillOpacity": 8, "lineWidth": 1, "showPoints": "never", "spanNulls": False}
        if more.pop("stacked", False):
            defaults["custom"].update(stacking={"mode": "normal", "group": "A"}, fillOpacity=30)
        if more.pop("sparse", False):
            # A single value between two gaps has no line.
            defaults["custom"].update(showPoints="always", pointSize=3)
        options = {
            "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True},
            "tooltip": {"mode": "multi", "sort": "desc"},
        }
    else:
        options = {
            # Grafana's default thresholds are green, and red from 80.
            "colorMode": "value" if steps else "none",
            "graphMode": "none",
            "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
            "textMode": "value_and_name" if "{{" in targets[0][1] else "auto",
        }
    queries = [
        {
            "datasource": SOURCE,
            "editorMode": "code",
            "expr": expression,
            "instant": kind != "timeseries",
            "legendFormat": legend,
            "range": kind == "timeseries",
            "refId": chr(ord("A") + place),
        }
        for place, (expression, legend) in enumerate(targets)
    ]
    assert not more, more
    return {
        "datasource": SOURCE,
        "description": description,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "gridPos": {"w": size[0], "h": size[1]},
        "options": options,
        "targets": queries,
        "title": title,
        "type": kind,
    }


def stat(title, description, unit, targets, width=4, **more):
    return panel(title, description, unit, targets, kind="stat", size=(width, 4), **more)


def or_zero(expression, label=None, name=None):
    """Shows 0 instead of "No data", with this name if the panel has a value for each label."""
    zero = f'label_replace(vector(0), "{label}", "{name}", "", "")' if label else "vector(0)"
    return f"{expression} or on () {zero}"


def on_off(title, description, name):
    """A flag of each member. One that can't be scraped has no series of its own, and shows as off."""
    flags = f"max by (instance) ({series(name)} or 0 * {series('up')})"
    return panel(title, description, "bool_on_off", [(flags, "{{instance}}")], min=0, max=1)


def nonzero_rates(name, label, labels=""):
    """The query and legend for a counter of rare events, whose series of zeros would flood the legend."""
    return [(or_zero(f"sum by ({label}) ({rate(name, labels)}) > 0", label, "none"), "{{" + label + "}}")]


def alerts(width):
    # Not by instance, which the alerts on a whole job lack.
    firing = 'count by (alertname) (ALERTS{job="$job", alertstate="firing"})'
    return stat(
        "Firing alerts",
        "This job's alerts, on all instances. Most fire after some minutes, and none without the rules in Prometheus.",
        "none",
        [(or_zero(firing, "alertname", "none"), "{{alertname}}")],
        width=width,
        steps=[("text", None), ("red", 1)],
    )


# Grafana preselects the first value.
ONE = {"current": {}, "includeAll": False, "multi": False}
ANY = {"allValue": ".+", "current": {"text": "All", "value": "$__all"}, "includeAll": True, "multi": True}


def variable(name, label, query, choice):
    return {
        **choice,
        "datasource": SOURCE,
        "definition": query,
        "label": label,
        "name": name,
        "query": {"query": query, "refId": "variable"},
        "refresh": 2,
        "sort": 1,
        "type": "query",
    }


# The jobs that scrape clusters.
CLUSTERS = "fairpost.*"


def dashboard(name, title, description, panels, jobs=CLUSTERS):
    x = y = row = 0
    for number, one in enumerate(panels, 1):
        grid = one["gridPos"]
        if x + grid["w"] > 24:
            x, y, row = 0, y + row, 0
        grid.update(x=x, y=y)
        one["id"] = number
        x, row = x + grid["w"], max(row, grid["h"])
    own = "fairpost-cluster" if jobs == CLUSTERS else "fairpost-gateway"
    return {
        "annotations": {"list": []},
        "description": description,
        "editable": False,
        "graphTooltip": 1,
        "links": [
            {
                "asDropdown": False,
                # Clusters and gateways have different jobs.
                "includeVars": tag == own,
                "keepTime": True,
                "tags": [tag],
                "title": "Fairpost",
                "type": "dashboards",
            }
            for tag in ("fairpost-cluster", "fairpost-gateway")
        ],
        "panels": panels,
        "refresh": "30s",
        "schemaVersion": 39,
        "tags": ["fairpost", own],
        "templating": {
            "list": [
                {
                    "current": {"text": "default", "value": "default"},
                    "label": "Data source",
                    "name": "datasource",
                    "query": "prometheus",
                    "refresh": 1,
                    "type": "datasource",
                },
                # Sums over several clusters are meaningless. A cluster that is down has only the series `up`.
                variable("job", "Job", f'label_values(up{{job=~"{jobs}"}}, job)', ONE),
                variable("instance", "Instance", 'label_values(up{job="$job"}, instance)', ANY),
            ]
        },
        "time": {"from": "now-1h", "to": "now"},
        "timezone": "browser",
        "title": title,
        "uid": f"fairpost-{name}",
        "version": 1,
    }


def percentiles(name, by="instance", labels=""):
    legend = "{{" + by + "}}"
    return [
        (quantile(0.5, name, by, labels), f"{legend} p50"),
        (quantile(0.99, name, by, labels), f"{legend} p99"),
    ]
