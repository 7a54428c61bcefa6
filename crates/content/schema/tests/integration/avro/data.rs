//! Data as JSON, and back.

use super::{json, record, schema};

#[track_caller]
fn both_ways(of: &str, value: &str, data: &[u8]) {
    assert_eq!(schema(of).decode(data), Ok(json(value)));
    encodes(of, value, data);
}

#[track_caller]
fn encodes(of: &str, value: &str, data: &[u8]) {
    assert_eq!(schema(of).encode(&json(value), None).as_deref(), Ok(data));
}

#[track_caller]
fn refuses(of: &str, value: &str, message: &str) {
    assert_eq!(schema(of).encode(&json(value), None).map_err(|it| it.0), Err(json(message)));
}

fn logical(of: &str, name: &str) -> String {
    format!("{{'type':'{of}','logicalType':'{name}'}}")
}

#[test]
fn plain_types_are_plain_json() {
    both_ways("'null'", "null", &[]);
    both_ways("'boolean'", "true", &[1]);
    both_ways("'int'", "-65", &[0x81, 1]);
    both_ways("'long'", "-9223372036854775808", &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1]);
    both_ways("'float'", "0.1", &0.1_f32.to_le_bytes());
    both_ways("'double'", "1e300", &1e300_f64.to_le_bytes());
    both_ways("'float'", "'NaN'", &f32::NAN.to_le_bytes());
    both_ways("'double'", "'-Infinity'", &f64::NEG_INFINITY.to_le_bytes());
    both_ways("'string'", "'é\\n'", b"\x06\xc3\xa9\n");
    both_ways("{'type':'fixed','name':'F','size':2}", "'AP8='", &[0, 255]);
    both_ways("{'type':'enum','name':'E','symbols':['A','B']}", "'B'", &[2]);
    both_ways(
        "{'type':'map','values':'bytes'}",
        "{'b':'AQ==','a':''}",
        b"\x04\x02b\x02\x01\x02a\0\0",
    );
    both_ways(
        &record("A", &["z:['null','int']", "a:{'type':'array','items':'int'}"]),
        "{'z':1,'a':[]}",
        &[2, 2, 0],
    );
}

#[test]
fn bytes_alone_have_no_length() {
    both_ways("'bytes'", "'AgE='", &[2, 1]);
    both_ways("'bytes'", &format!("'{}'", "A".repeat(400)), &[0; 300]);
    both_ways("['bytes']", "'AgE='", &[0, 4, 2, 1]);
}

#[test]
fn array_may_come_in_blocks_with_sizes() {
    let decoded = schema("{'type':'array','items':'int'}").decode(&[3, 4, 2, 4, 2, 6, 0]);
    assert_eq!(decoded.unwrap(), "[1,2,3]");
}

#[test]
fn decimals_are_exact() {
    let of = "{'type':'bytes','logicalType':'decimal','precision':40,'scale':2}";
    for (value, data) in [
        ("0.00", &[0][..]),
        ("-0.01", &[255]),
        ("1.28", &[0, 128]),
        ("-1.28", &[128]),
        ("-2.56", &[255, 0]),
    ] {
        both_ways(of, value, data);
    }
    both_ways(of, "1701411834604692317316873037158841057.27", &i128::MAX.to_be_bytes());
    both_ways(of, "-1701411834604692317316873037158841057.28", &i128::MIN.to_be_bytes());
    for spelling in ["1", "1.000", "'1.0'", "0.1e1"] {
        encodes(of, spelling, &[100]);
    }
    refuses(of, "1.001", "the number has more than 2 digits after the point");
    refuses(of, "1e38", "the number needs 41 digits, and the precision is 40");
    let fixed = "{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':6}";
    both_ways(fixed, "-2", &[255, 255, 254]);
    both_ways(&logical("bytes", "big-decimal"), "1.50", &[4, 0, 150, 4]);
    both_ways(&logical("bytes", "big-decimal"), "7e3", &[2, 7, 5]);
    // Three bytes cannot hold seven digits, so the logical type does not count.
    both_ways(&fixed.replace('6', "7"), "'///+'", &[255, 255, 254]);
}

#[test]
fn times_are_iso_strings_or_numbers() {
    for (of, name, number, text) in [
        ("int", "date", "-1", "'1969-12-31'"),
        ("int", "date", "2147483647", "2147483647"),
        ("int", "time-millis", "45296780", "'12:34:56.78'"),
        ("int", "time-millis", "86400000", "86400000"),
        ("long", "time-micros", "1", "'00:00:00.000001'"),
        ("long", "timestamp-millis", "-1", "'1969-12-31T23:59:59.999Z'"),
        ("long", "timestamp-millis", "253402300799000", "'9999-12-31T23:59:59Z'"),
        ("long", "timestamp-millis", "9223372036854775807", "9223372036854775807"),
        ("long", "timestamp-micros", "1700000000000001", "'2023-11-14T22:13:20.000001Z'"),
        ("long", "timestamp-nanos", "9223372036854775807", "'2262-04-11T23:47:16.854775807Z'"),
        ("long", "local-timestamp-millis", "1000", "'1970-01-01T00:00:01'"),
        ("long", "date", "1", "1"),
    ] {
        let data = schema("'long'").encode(number, None).unwrap();
        both_ways(&logical(of, name), text, &data);
        encodes(&logical(of, name), number, &data);
    }
    let instant = logical("long", "timestamp-millis");
    encodes(&instant, "'1970-01-01T01:00:00.001+01:00'", &[2]);
    for text in ["'1970-01-01T00:00:00'", "'1970-01-01T00:00:00.0001Z'"] {
        refuses(
            &instant,
            text,
            &format!("expected a timestamp such as 2026-01-31T12:00:00.123Z, not {text}"),
        );
    }
    refuses(
        &logical("int", "date"),
        "'1970-01-01T12:00'",
        "expected a date such as 2026-01-31, not '1970-01-01T12:00'",
    );
    refuses(
        &logical("int", "time-millis"),
        "'12:00+01:00'",
        "expected a time such as 12:00:00.123, not '12:00+01:00'",
    );
}

#[test]
fn uuid_is_a_string() {
    let of = "{'type':'fixed','name':'F','size':16,'logicalType':'uuid'}";
    both_ways(of, "'00010203-0405-0607-0809-0a0b0c0d0e0f'", &Vec::from_iter(0..16));
    refuses(of, "'0f'", "F: expected a UUID, not '0f'");
}

#[test]
fn union_takes_the_branch_that_loses_nothing() {
    both_ways("['double','int','long']", "1", &[2, 2]);
    both_ways(
        "[{'type':'bytes','logicalType':'decimal','precision':4,'scale':2},'int']",
        "1",
        &[2, 2],
    );
    both_ways("['double','int','long']", "2147483648", &[4, 128, 128, 128, 128, 16]);
    both_ways(
        "['float','double']",
        "0.123456789012",
        &[&[2][..], &0.123456789012_f64.to_le_bytes()].concat(),
    );
    let records = format!(
        "[{},{}]",
        record("A", &["x:'int'", "y:'int','default':0"]),
        record("B", &["x:'int'"])
    );
    both_ways(&records, "{'x':1}", &[2, 2]);
    let records = format!("[{},{}]", record("A", &["x:'float'"]), record("B", &["x:'int'"]));
    both_ways(&records, "{'x':16777217}", &[2, 130, 128, 128, 16]);
    both_ways(
        "['string',{'type':'map','values':'string'}]",
        "{'string':''}",
        b"\x02\x02\x0cstring\0\0",
    );
}

#[test]
fn union_takes_the_name_of_a_branch() {
    let of = format!(
        "['null','int','long',{},{}]",
        record("n.A", &["x:'int'"]),
        record("n.B", &["x:'int'"])
    );
    encodes(&of, "{'long':1}", &[4, 2]);
    let maps = format!("[{{'type':'map','values':{}}}]", record("A", &["x:'int','default':0"]));
    encodes(&maps, "{'map':{}}", &[0, 0]);
    encodes(&of, "{'n.B':{'x':1}}", &[8, 2]);
    encodes(&of, "{'B':{'x':1}}", &[8, 2]);
    refuses(&of, "{'n.B':{'x':true}}", "x: expected an int, not true");
    refuses(&of, "true", "expected null, int, long, n.A or n.B, not true");
}

#[test]
fn missing_fields_get_their_defaults() {
    let inner = format!("d:{},'default':{{}}", record("B", &["e:'int','default':3"]));
    let of = record(
        "A",
        &["a:'bytes','default':'\\u00ff'", "b:['null','string'],'default':'x'", "c:'int'", &inner],
    );
    encodes(&of, "{'c':1}", b"\x02\xff\x02\x02x\x02\x06");
}

#[test]
fn errors_name_the_field() {
    let line = record("Line", &["price:'int'"]);
    let of = record("Order", &[format!("lines:{{'type':'array','items':['null',{line}]}}")]);
    refuses(
        &of,
        "{'lines':[null,{'price':1.5}]}",
        "Order.lines[1].price: expected an int, not 1.5",
    );
    refuses(&of, "{'lines':[{'price':1,'prise':1}]}", "Order.lines[0]: there is no field 'prise'");
    refuses(&of, "{}", "Order: the field 'lines' is missing");
    refuses("'float'", "1e39", "expected a float, not 1e39");
    assert_eq!(
        schema(&of).decode(&[4, 0, 2]).unwrap_err().0,
        "Order.lines[1].price: the data ends too soon"
    );
}

#[test]
fn bytes_in_avros_own_json_are_not_taken_for_base64() {
    let decimal = "{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}";
    let of = record("R", &["raw:'bytes'", &format!("price:{decimal}"), "note:['null','string']"]);
    for (value, field) in [("'raw':'abcd','price':1", "raw"), ("'raw':'','price':'09'", "price")] {
        let value = json(&format!("{{{value},'note':{{'string':'x'}}}}"));
        let error = schema(&of).encode(&value, None).unwrap_err().0;
        assert!(
            error.starts_with(&format!("R.{field}: ")) && error.contains("own JSON"),
            "{error}"
        );
    }
    encodes(&of, "{'raw':'','price':1,'note':{'string':'x'}}", b"\0\x02\x64\x02\x02x");
    encodes("['null','string','bytes']", "{'bytes':'AQID'}", &[4, 6, 1, 2, 3]);
}
