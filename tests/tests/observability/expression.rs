//! A minimal PromQL parser, sufficient for these tests.

/// Returns the parts of an alert's expression that must yield a series even in a healthy cluster: both operands of each
/// top-level comparison, `and` and `or`. The right operand of `unless` is omitted, because it only suppresses the alert
/// and need not exist. A subquery stands for its own operands.
pub(super) fn operands(expression: &str) -> Vec<String> {
    let (mut depth, mut quoted, mut skipped) = (0_usize, false, false);
    let mut parts = vec![String::new()];
    let mut rest = expression;
    while let Some(char) = rest.chars().next() {
        if char == '"' {
            quoted = !quoted;
        } else if !quoted && "([{".contains(char) {
            depth += 1;
        } else if !quoted && ")]}".contains(char) {
            depth -= 1;
        }
        if !quoted && depth == 0 {
            // `unless` binds like `and`, so an `or` ends its right operand.
            skipped = (skipped || rest.starts_with(" unless ")) && !rest.starts_with(" or ");
        }
        let operator = [" and ", " or ", " == ", " != ", " >= ", " <= ", " > ", " < "]
            .into_iter()
            .find(|operator| !quoted && depth == 0 && !skipped && rest.starts_with(operator));
        match operator {
            Some(operator) => {
                parts.push(String::new());
                rest = &rest[operator.len()..];
            }
            None => {
                if !skipped {
                    parts.last_mut().unwrap().push(char);
                }
                rest = &rest[char.len_utf8()..];
            }
        }
    }
    let parts = parts.iter().map(|part| part.trim());
    parts.flat_map(|part| subquery(part).map_or_else(|| vec![part.to_owned()], operands)).collect()
}

/// Returns `inner` of an expression of the form `function_over_time((inner)[range:step])`.
fn subquery(expression: &str) -> Option<&str> {
    let (_, argument) = expression.split_once("_over_time((")?;
    argument.rsplit_once(")[").map(|(inner, _)| inner)
}

/// Returns the metrics that an expression uses, without the suffixes of histogram series.
pub(super) fn metrics(expression: &str) -> Vec<String> {
    let words = expression.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    let names = words.filter(|word| word.starts_with("fairpost_"));
    names.map(|name| family(name).to_owned()).collect()
}

/// Returns the name of the metric that a series belongs to.
pub(super) fn family(series: &str) -> &str {
    // Only histograms' series have these suffixes.
    let endings = ["_bucket", "_sum", "_count"];
    endings.iter().find_map(|ending| series.strip_suffix(ending)).unwrap_or(series)
}

#[test]
fn an_alert_expression_is_split_into_its_operands() {
    let parts = operands(
        "sum by (job) (a{b=\"x > y\"}) - max(c) <= 0 and max by (job) (d > 1) > 0.5 unless e == 1 or f == 2",
    );
    assert_eq!(
        parts,
        ["sum by (job) (a{b=\"x > y\"}) - max(c)", "0", "max by (job) (d > 1)", "0.5", "f", "2"]
    );
    assert_eq!(operands("count_over_time((max(a[5m]) > 0)[1h:1m]) > 10"), ["max(a[5m])", "0", "10"]);
    assert_eq!(metrics("sum(fairpost_a_bucket{x=\"y\"}) / fairpost_b"), ["fairpost_a", "fairpost_b"]);
}
